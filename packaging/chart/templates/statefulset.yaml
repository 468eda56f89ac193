{{- if lt (int .Values.replicas) (int .Values.controllers) }}
{{- fail "replicas must be at least controllers; for a single pod set both to 1" }}
{{- end }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "ottla.name" .) }}
{{- $controllers := dig "metadata" "annotations" "ottla/controllers" (toString .Values.controllers) $installed }}
{{- if ne $controllers (toString .Values.controllers) }}
{{- fail (printf "controllers must stay %s: the quorum keeps its voters in the metadata log" $controllers) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ottla.metadata" . | nindent 2 }}
  annotations:
    ottla/controllers: {{ $controllers | quote }}
spec:
  serviceName: {{ include "ottla.name" . }}
  replicas: {{ .Values.replicas }}
  # No pod becomes ready without a majority of the controllers, so pods that start one after the other would wait for ever.
  podManagementPolicy: Parallel
  # An upgrade replaces one pod at a time, and waits until that pod is ready.
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ottla.selector" . | nindent 8 }}
      annotations:
        checksum/config: {{ print (include "ottla.properties" .) (.Files.Get "files/start.sh") | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      # A service named kafka would otherwise set variables that look like configuration keys.
      enableServiceLinks: false
      # This covers the wait before the stop, and then the controlled shutdown.
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 90 }}
      securityContext:
        {{- toYaml (.Values.podSecurityContext | default dict) | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- range $field, $value := pick .Values "affinity" "nodeSelector" "priorityClassName" "tolerations" "topologySpreadConstraints" }}
      {{- if $value }}
      {{ $field }}:
        {{- toYaml $value | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "ottla.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: ottla
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [bash, /etc/ottla/config/start.sh]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: SERVICE_DOMAIN
              value: {{ include "ottla.domain" . }}
            - name: CONTROLLERS
              value: {{ quote .Values.controllers }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - { name: clients, containerPort: 9092 }
            - { name: controllers, containerPort: 9093 }
            - { name: brokers, containerPort: 9094 }
            - { name: http, containerPort: 9644 }
          # The probes that restart a container do not depend on other pods. A start may take an hour.
          startupProbe:
            httpGet: { path: /health/live, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: { path: /health/live, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: "/health/ready?in-sync", port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: [bash, /etc/ottla/config/pre-stop.sh, {{ quote .Values.stopWaitSeconds }}]
          resources:
            {{- toYaml (.Values.resources | default dict) | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
            - { name: config, mountPath: /etc/ottla/config, readOnly: true }
            - { name: run, mountPath: /run/ottla }
            {{- range $name := list "sasl" "tls" }}
            {{- if (get $.Values $name).secretName }}
            - { name: {{ $name }}, mountPath: /etc/ottla/{{ $name }}, readOnly: true }
            {{- end }}
            {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ include "ottla.name" . }} }
        # Files that are made of secrets stay in memory.
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 8Mi }
        {{- range $name := list "sasl" "tls" }}
        {{- with (get $.Values $name).secretName }}
        - name: {{ $name }}
          secret: { secretName: {{ quote . }} }
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
