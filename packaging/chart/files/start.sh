#!/bin/bash
# Starts the node of a pod. Its id and its roles follow from the pod's ordinal, and its keystore and users from the secrets.
set -euo pipefail

tls=/etc/ottla/tls sasl=/etc/ottla/sasl run=/run/ottla

require() {
  if [[ ! -s $1/$2 ]]; then
    echo "The secret that ${1##*/}.secretName names has no key $2, or its value is empty." >&2
    exit 2
  fi
}

# Ottla reads a changed keystore by itself, but needs the key and the certificate in one file.
write_keystore() {
  { cat $tls/tls.key && echo && cat $tls/tls.crt; } >$run/keystore.new &&
    { cmp -s $run/keystore.new $run/keystore.pem || mv $run/keystore.new $run/keystore.pem; }
}

# Prints a user's password as a JAAS string. A line break at its end, as `echo` leaves it, is not part of it.
password_of() {
  local text
  text=$(<"$sasl/$1")
  text=${text%$'\r'}
  text=${text//\\/\\\\}
  text=${text//\"/\\\"}
  printf '"%s"' "${text//$'\n'/\\n}"
}

# The listeners between nodes know only the user `node`, and the listener for clients knows all others.
print_jaas_file() {
  local modules=org.apache.kafka.common.security path user
  echo "KafkaServer { $modules.plain.PlainLoginModule required"
  echo "  username=\"node\" password=$(password_of node) user_node=$(password_of node); };"
  echo "clients.KafkaServer { $modules.scram.ScramLoginModule required; $modules.plain.PlainLoginModule required"
  for path in "$sasl"/*; do
    user=${path##*/}
    require $sasl "$user"
    [[ $user == node ]] || echo "  user_$user=$(password_of "$user")"
  done
  echo "; };"
}

if [[ -d $tls ]]; then
  for key in tls.crt tls.key ca.crt; do require $tls $key; done
  write_keystore
  while sleep 10; do write_keystore || true; done &
fi
if [[ -d $sasl ]]; then
  require $sasl node
  print_jaas_file >$run/jaas.conf
  export KAFKA_OPTS="${KAFKA_OPTS-} -Djava.security.auth.login.config=$run/jaas.conf"
fi

id=${POD_NAME##*-} host=$POD_NAME.$SERVICE_DOMAIN
roles=broker listeners=CLIENTS://:9092,BROKERS://:9094
if ((id < CONTROLLERS)); then roles+=,controller listeners+=,CONTROLLERS://:9093; fi
# A socket on [::] accepts IPv4 too, but needs a kernel that has IPv6.
if [[ -e /proc/net/if_inet6 ]]; then http='[::]:9644'; else http=0.0.0.0:9644; fi

exec ottla server --config /etc/ottla/config/server.properties \
  --override "node.id=$id" --override "process.roles=$roles" --override "listeners=$listeners" \
  --override "advertised.listeners=CLIENTS://$host:9092,BROKERS://$host:9094" --override "ottla.http.listener=$http"
