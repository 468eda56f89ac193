#!/usr/bin/env bash
# Kafka's own tool raises the feature levels of a running cluster from those of an older release, and then the new features are used.
# $1 is the folder of the tools' jars, $2 the class path of the Java programs, $3 that of the application of Kafka Streams.
source "$(dirname "$0")/checks.sh"
log4j=$(cd "$(dirname "$0")/../java" && pwd)/log4j2.properties
tools=$1 programs=$2 streams=$3
new_levels=(group.version=1 share.version=2 streams.version=1 transaction.version=2)

program() { # CLASS_PATH CLASS ARGUMENT..
  local class_path=$1
  shift
  java -Xmx512m -XX:TieredStopAtLevel=1 "-Dlog4j2.configurationFile=$log4j" -cp "$class_path" "$@"
}
kafka-features() { program "$tools/*" org.apache.kafka.tools.FeatureCommand --bootstrap-server "$BOOTSTRAP" "$@"; }

level() { awk -v feature="$1" '$2 == feature { sub(".*FinalizedVersionLevel: ", ""); print $1 }' <<<"$2"; }

levels_are_old() {
  local found wanted
  found=$(kafka-features describe)
  for wanted in "${new_levels[@]}"; do
    same "${wanted%=*}" 0 "$(level "${wanted%=*}" "$found")"
  done
}

levels_are_raised() {
  local found wanted
  kafka-features upgrade "${new_levels[@]/#/--feature=}"
  found=$(kafka-features describe)
  for wanted in "${new_levels[@]}"; do
    same "${wanted%=*}" "${wanted#*=}" "$(level "${wanted%=*}" "$found")"
  done
}

# Without CONTROL the programs do not have brokers killed.
unset CONTROL
transfers() { program "$programs" Transfers 3; }
share_group() { NOT_RUN="share group: ten*" program "$programs" ShareGroup; }
streams_group() { NOT_RUN="*SIGKILL*" program "$streams" StreamsChecks; }

check "the levels are those of an older release" levels_are_old
check "kafka-features.sh raises them" levels_are_raised
check "transactions: transfers are whole, once and in order" transfers
check "a share group: accepted, released, rejected" share_group
check "a streams group: tasks move between instances" streams_group
all_done
