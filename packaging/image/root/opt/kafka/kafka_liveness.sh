#!/bin/bash
# Strimzi's liveness probe. A node that cannot go on exits by itself, and a long recovery must not be cut short.
# shellcheck source-path=SCRIPTDIR source=strimzi_pod
source /opt/kafka/strimzi_pod

pidof ottla >/dev/null || is_in_repair_mode
