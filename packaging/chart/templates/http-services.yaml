{{- range $name, $port := include "ottla.httpPorts" . | fromJson }}
---
# Any pod serves any request, so this service has one address for all pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ottla.name" $ }}-{{ $name }}
  {{- include "ottla.namespaceAndLabels" $ | nindent 2 }}
spec:
  type: {{ (get $.Values $name).serviceType | default "ClusterIP" }}
  selector:
    {{- include "ottla.selector" $ | nindent 4 }}
  ports:
    - { name: {{ $name }}, port: {{ $port }} }
{{- end }}
