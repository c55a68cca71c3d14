apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "callboard.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "callboard.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "callboard.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      serviceAccountName: callboard-operator
      enableServiceLinks: false
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "callboard.selector" . | nindent 14 }}
      containers:
        - name: operator
          image: {{ include "callboard.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [callboard-operator]
          args:
            - --identity=$(POD_NAME)
            - {{ print "--image=" (include "callboard.image" .) | quote }}
            - {{ print "--cluster-domain=" .Values.clusterDomain | quote }}
            - {{ print "--log=" .Values.log.filter | quote }}
            - {{ print "--log-format=" .Values.log.format | quote }}
            {{- with .Values.podUser }}
            - {{ print "--pod-user=" . | quote }}
            {{- end }}
            {{- with .Values.namespaces }}
            - {{ print "--namespaces=" (join "," .) | quote }}
            {{- end }}
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          ports:
            - { name: admin, containerPort: 7075 }
          readinessProbe: { httpGet: { path: /readyz, port: admin }, periodSeconds: 2, timeoutSeconds: 5 }
          livenessProbe: { httpGet: { path: /healthz, port: admin }, timeoutSeconds: 5, failureThreshold: 6 }
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
