#!/bin/bash
# Strimzi starts its pods with this script. It runs the node, and afterwards gives its directories back to Kafka if
# give-back-at-stop has asked for that.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=strimzi_pod
source /opt/kafka/strimzi_pod
exec 2>&1
# The first process of a container ignores a signal for which it has no trap.
trap 'exit 0' TERM INT

# Strimzi changes its files before it replaces the pod, and a give-back needs those with which the node has run.
rm -rf "$run"
mkdir -m 700 "$run"
cp "$mounted"/{server.config,cluster.id,metadata.version} "$run"

# The Kerberos library is told of its file before the configuration is read.
export KAFKA_OPTS="${KAFKA_OPTS-} ${STRIMZI_JAVA_SYSTEM_PROPERTIES-}"
level=$(value_of rootLogger.level "$mounted/log4j2.properties") || true
case ${level,,} in
  trace | debug | info | warn | error | off) export OTTLA_LOG=${OTTLA_LOG:-${level,,}} ;;
  fatal) export OTTLA_LOG=${OTTLA_LOG:-error} ;;
esac

if is_in_repair_mode; then
  echo "The node does not run until \`repair-mode off\`. Its configuration is $run/server.config."
  while is_in_repair_mode; do sleep 1; done
fi

trap 'kill -TERM "${!-}" 2>/dev/null || [[ -n ${!-} ]] || exit 0' TERM INT
ottla server --config "$run/server.config" &
# A trap ends `wait` early.
while kill -0 $! 2>/dev/null; do wait $! || true; done
status=0
wait $! || status=$?

trap '' TERM INT
if [[ -e $give_back_request ]]; then give_back "$run" || status=$?; fi
exit "$status"
