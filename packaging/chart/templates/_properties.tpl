{{/* The server.properties that all pods share. files/start.sh adds the keys that differ between them. */}}
{{- define "ottla.properties" -}}
{{- $protocol := include "ottla.protocol" . -}}
{{- $voters := list -}}
{{- range until (int .Values.controllers) -}}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . (include "ottla.name" $) . (include "ottla.domain" $)) -}}
{{- end -}}

{{- /* The chart depends on these keys, so `config` must not set them. */ -}}
{{- $fixed := dict
  "controller.listener.names" "CONTROLLERS"
  "controller.quorum.voters" (join "," $voters)
  "inter.broker.listener.name" "BROKERS"
  "listener.security.protocol.map" (printf "CLIENTS:%s,BROKERS:%s,CONTROLLERS:%s" $protocol $protocol $protocol)
  "log.dirs" "/var/lib/kafka/data/log"
-}}
{{- range concat (keys $fixed) (list "advertised.listeners" "broker.id" "listeners" "node.id" "ottla.http.listener" "process.roles") -}}
{{- if hasKey $.Values.config . }}{{ fail (printf "config has the key %s, which the chart sets itself: take it out" .) }}{{ end -}}
{{- end -}}

{{- /* Each partition survives the restart of one pod, if there are enough pods. */ -}}
{{- $replicas := min 3 .Values.replicas -}}
{{- $minIsr := max 1 (sub $replicas 1) -}}
{{- $keys := dict
  "default.replication.factor" $replicas
  "min.insync.replicas" $minIsr
  "offsets.topic.replication.factor" $replicas
  "share.coordinator.state.topic.min.isr" $minIsr
  "share.coordinator.state.topic.replication.factor" $replicas
  "transaction.state.log.min.isr" $minIsr
  "transaction.state.log.replication.factor" $replicas
-}}
{{- with .Values.clusterId }}{{ $_ := set $keys "ottla.cluster.id" . }}{{ end -}}

{{- /* An upgrade with --reuse-values may have no `tier`. */ -}}
{{- $tier := .Values.tier | default dict -}}
{{- with $tier.url }}{{ $_ := set $keys "ottla.tier.url" . }}{{ end -}}
{{- if and $tier.secretName (not $tier.url) }}{{ fail "tier.secretName needs tier.url" }}{{ end -}}

{{- if .Values.tls.secretName -}}
{{- $keys = merge $keys (dict
  "listener.name.brokers.ssl.client.auth" "required"
  "listener.name.controllers.ssl.client.auth" "required"
  "ssl.keystore.location" "/run/ottla/keystore.pem"
  "ssl.keystore.type" "PEM"
  "ssl.truststore.location" "/etc/ottla/tls/ca.crt"
  "ssl.truststore.type" "PEM"
) -}}
{{- end -}}

{{- if .Values.sasl.secretName -}}
{{- $keys = merge $keys (dict
  "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
  "listener.name.clients.sasl.enabled.mechanisms" "PLAIN,SCRAM-SHA-512,SCRAM-SHA-256"
  "sasl.enabled.mechanisms" "PLAIN"
  "sasl.mechanism.controller.protocol" "PLAIN"
  "sasl.mechanism.inter.broker.protocol" "PLAIN"
  "super.users" (printf "User:%s" (join ";User:" (prepend (.Values.sasl.superUsers | default list) "node")))
) -}}
{{- end -}}

{{- range $key, $value := .Values.config }}{{ $_ := set $keys $key $value }}{{ end -}}
{{- range $key, $value := merge $fixed $keys -}}
{{- /* JSON prints a large number without an exponent. */ -}}
{{ $key }}={{ ternary (toString $value) (toJson $value) (kindIs "string" $value) | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{ end -}}
{{- end }}
