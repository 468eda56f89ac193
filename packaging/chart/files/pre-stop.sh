#!/bin/bash
# Waits, for at most $1 seconds, until the cluster can do without this pod. A rolling update of a StatefulSet with parallel pods
# may wait only for the pods that it has replaced, and so would stop this one while another is down or lags.
set -uo pipefail

# Takes a path, and for another pod its host, a port and a timeout. Prints the body of the response, and succeeds if its status
# is 200. The image's wget prints no body of an error.
get() {
  local response
  response=$(printf 'GET %s HTTP/1.0\r\n\r\n' "$1" | nc -w "${4-15}" "${2-127.0.0.1}" "${3-9644}")
  printf '%s\n' "${response#*$'\r\n\r\n'}"
  [[ $response == HTTP/1.?\ 200* ]]
}

# Succeeds if another controller waits in this hook too, and all the rest do so or are gone. Then the whole cluster is to stop.
are_all_stopping() {
  local id host status=1
  for ((id = 0; id < CONTROLLERS; id++)); do
    host=${POD_NAME%-*}-$id
    [[ $host != "$POD_NAME" ]] || continue
    if get /stopping "$host.$SERVICE_DOMAIN" 9645 2; then
      status=0
    elif get /health/ready "$host.$SERVICE_DOMAIN" 9644 2; then
      return 1
    fi
  done &>/dev/null
  return $status
}

# This tells the hooks of the other pods that this one is to stop. The directory has only that empty file.
mkdir -p /run/ottla/hook && touch /run/ottla/hook/stopping
httpd -f -p 9645 -h /run/ottla/hook &>/dev/null &
trap 'kill $!' EXIT

until reasons=$(get /health/restartable); do
  # Waiting does not help a node that is failing itself or has no quorum, as when all pods are deleted.
  get /health/ready >/dev/null || break
  # A reason that names --force lasts until somebody adds replicas or controllers.
  grep -qv -e --force <<<"$reasons" || break
  ((SECONDS < $1)) || break
  ! are_all_stopping || break
  # The output of a hook is not logged, but that of the container's first process is.
  [[ $reasons == "${logged-}" ]] || echo "The pod waits before it stops, because it is $reasons" >>/proc/1/fd/2
  logged=$reasons
  sleep 1
done
exit 0
