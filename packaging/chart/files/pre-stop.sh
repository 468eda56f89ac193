#!/bin/bash
# Waits, for at most $1 seconds, until the cluster can do without this pod. A rolling update of a StatefulSet with parallel pods
# may wait only for the pods that it has replaced, and so would stop this one while another is down or lags.
set -uo pipefail

# Prints the body of a response, and succeeds if its status is 200. The image's wget prints no body of an error.
get() {
  local response
  response=$(printf 'GET %s HTTP/1.0\r\n\r\n' "$1" | nc -w 15 127.0.0.1 9644)
  printf '%s\n' "${response#*$'\r\n\r\n'}"
  [[ $response == HTTP/1.?\ 200* ]]
}

until reasons=$(get /health/restartable); do
  # Waiting does not help a node that is failing itself or has no quorum, as when all pods are deleted.
  get /health/ready >/dev/null || break
  # A reason that names --force lasts until somebody adds replicas or controllers.
  grep -qv -e --force <<<"$reasons" || break
  ((SECONDS < $1)) || break
  # The output of a hook is not logged, but that of the container's first process is.
  [[ $reasons == "${logged-}" ]] || echo "The pod waits before it stops, because it is $reasons" >>/proc/1/fd/2
  logged=$reasons
  sleep 1
done
exit 0
