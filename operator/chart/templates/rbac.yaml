apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "callboard.metadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "callboard.metadata" . | nindent 2 }}
rules:
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create] }
  - { apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [callboard-operator], verbs: [get, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "callboard.metadata" . | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: callboard-operator }
{{ include "callboard.subjects" . }}
{{- range $namespace := .Values.namespaces | default (list "") | uniq }}
{{- $kind := empty $namespace | ternary "ClusterRole" "Role" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: callboard-operator-resources
  {{- with $namespace }}
  namespace: {{ . | quote }}
  {{- end }}
rules:
  - { apiGroups: [callboard.io], resources: [actorsystems, actorhosts, activators], verbs: [get, list, watch] }
  - { apiGroups: [callboard.io], resources: [actorsystems/status, actorhosts/status, activators/status], verbs: [patch] }
  - { apiGroups: [""], resources: [configmaps, services], verbs: [get, list, watch, create, patch, delete] }
  - { apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch, create, patch, delete] }
  - { apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, list, watch, create, patch, delete] }
  - { apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, list, watch, create, patch, delete] }
  # The operator deletes no Secret, but some clusters require that permission for changing a Secret's owner.
  - { apiGroups: [""], resources: [secrets], verbs: [get, create, patch, delete] }
  {{- if ne (toString $.Values.watchSecrets) "false" }}
  # It lists and watches only their metadata, but RBAC has no separate permission for that.
  - { apiGroups: [""], resources: [secrets], verbs: [list, watch] }
  {{- end }}
  - { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, patch] }
  - { apiGroups: [""], resources: [pods], verbs: [list, watch, patch, delete] }
  - { apiGroups: [""], resources: [pods/status], verbs: [patch] }
  - { apiGroups: [""], resources: [pods/eviction], verbs: [create] }
  - { apiGroups: [""], resources: [events], verbs: [list] }
  - { apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: callboard-operator-resources
  {{- with $namespace }}
  namespace: {{ . | quote }}
  {{- end }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: callboard-operator-resources }
{{ include "callboard.subjects" $ }}
{{- end }}
{{- if not .Values.namespaces }}
---
# These two extend the standard roles "view", "edit" and "admin".
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: callboard-view
  labels: { rbac.authorization.k8s.io/aggregate-to-view: "true" }
rules:
  - { apiGroups: [callboard.io], resources: ["*"], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: callboard-edit
  labels: { rbac.authorization.k8s.io/aggregate-to-edit: "true" }
rules:
  - apiGroups: [callboard.io]
    resources: [actorsystems, actorsystems/scale, actorhosts, actorhosts/scale, activators]
    verbs: [create, update, patch, delete, deletecollection]
{{- end }}
