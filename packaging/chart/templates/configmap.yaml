apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ottla.metadata" . | nindent 2 }}
data:
  server.properties: |
    {{- include "ottla.properties" . | trimSuffix "\n" | nindent 4 }}
  {{- (.Files.Glob "files/*").AsConfig | nindent 2 }}
