{{/*
The parts that workloads share. Each takes the chart's context with two more keys: `tier`, the workload's name within the release,
and `own`, its section of the values. No label has a version, so a new chart restarts only the pods that it changes.
*/}}

{{- define "alluvium.name" -}}
{{ .Release.Name }}-{{ .tier }}
{{- end }}

{{/* The domain of Services, and that of the tiers' pods. The second is one domain so that one wildcard certificate names them all. */}}
{{- define "alluvium.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}
{{- define "alluvium.nodes" -}}
{{ .Release.Name }}-nodes.{{ include "alluvium.domain" . }}
{{- end }}

{{- define "alluvium.releaseLabels" -}}
app.kubernetes.io/name: alluvium
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "alluvium.labels" -}}
{{ include "alluvium.releaseLabels" . }}
app.kubernetes.io/component: {{ .tier }}
{{- end }}

{{/* The metadata of an object. The key `name` replaces the workload's name. */}}
{{- define "alluvium.metadata" -}}
name: {{ .name | default (include "alluvium.name" .) | quote }}
namespace: {{ quote .Release.Namespace }}
labels: {{- include "alluvium.labels" . | nindent 2 }}
{{- end }}

{{/* The account in the object store that a tier uses, if any. */}}
{{- define "alluvium.account" -}}
{{ get (dict "log" "log" "pages" "pages" "compactor" "pages" "compute" "compute" "replica" "compute" "control" "control" "bucket" "control") .tier }}
{{- end }}

{{/* A pod template up to its containers. */}}
{{- define "alluvium.pod" -}}
metadata:
  labels:
    {{- include "alluvium.labels" . | nindent 4 }}
    {{- if has .tier (list "log" "pages" "compactor" "cache" "compute" "replica" "control") }}
    alluvium/member: "true"
    {{- end }}
    {{- if has .tier (list "gateway" "control") }}
    alluvium/proxy: "true"
    {{- end }}
    {{- if has .tier (list "compute" "replica") }}
    alluvium/compute: "true"
    {{- end }}
    {{- with .own.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with .own.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if eq .tier "secrets" }}
  serviceAccountName: {{ include "alluvium.name" . }}
  {{- else }}
  automountServiceAccountToken: false
  {{- with include "alluvium.account" . }}
  serviceAccountName: {{ $.Release.Name }}-{{ . }}
  {{- end }}
  {{- end }}
  {{- /* The variables of a Service named alluvium would look like settings. */}}
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ . }}
    {{- end }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- with .own.nodeSelector }}
  nodeSelector: {{ toJson . }}
  {{- end }}
  {{- with .own.tolerations }}
  tolerations: {{ toJson . }}
  {{- end }}
  {{- $selector := dict "matchLabels" (include "alluvium.labels" . | fromYaml) | toJson }}
  {{- /* The loss of a machine must leave a quorum of the log, and the primary or its standby. */}}
  {{- if and (has .tier (list "log" "compute")) (eq .Values.placement.separateMachines "required") }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}
  {{- end }}
  topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {{ $selector }}}
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: {{ eq .Values.placement.spreadOverZones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
      labelSelector: {{ $selector }}
{{- end }}

{{/* The fields of every container. Its image is the program's, unless `own` names another. */}}
{{- define "alluvium.container" -}}
name: {{ .tier }}
{{- if .own.image }}
image: {{ .own.image | quote }}
{{- else }}
image: "{{ required "image.repository is required" .Values.image.repository }}:{{ .own.tag | default .Values.image.tag | default .Chart.AppVersion }}"
{{- end }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{ toJson .own.resources }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/* An init container for the tiers that exit without their account in the store. `helm --wait` takes repeated exits for a failure. */}}
{{- define "alluvium.waitForStore" -}}
{{ include "alluvium.container" (merge (dict "tier" "wait-for-store") .) }}
args: [ctl, prepare-store, --wait=5min]
env: {{- include "alluvium.env" . | nindent 2 }}
volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
{{- end }}

{{/*
The probes of a tier, with the key `ready` for the path of its readiness. Readiness paces rollouts and evictions, and routes nothing:
gateways ask the computes. Liveness asks for /metrics, which answers also while another tier is away. Log nodes and page servers
have no such probe: their peers take over from one that hangs, and on overloaded machines it would restart them all.
*/}}
{{- define "alluvium.probes" -}}
startupProbe: {httpGet: {path: /metrics, port: admin, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 1800}
{{- if not (has .tier (list "log" "pages")) }}
livenessProbe: {httpGet: {path: /metrics, port: admin, scheme: HTTPS}, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
{{- end }}
readinessProbe: {httpGet: {path: {{ .ready }}, port: admin, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 2}
{{- end }}

{{/* The fields of every StatefulSet of the tiers. */}}
{{- define "alluvium.statefulSet" -}}
serviceName: {{ .Release.Name }}-nodes
podManagementPolicy: Parallel
minReadySeconds: {{ .Values.dnsCacheSeconds }}
selector:
  matchLabels: {{- include "alluvium.labels" . | nindent 4 }}
{{- end }}

{{/* The specification of a claim, with the key `size`. Claims outlive the release. */}}
{{- define "alluvium.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size }}}}
{{- with .Values.storageClass }}
storageClassName: {{ . }}
{{- end }}
{{- end }}

{{- define "alluvium.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "alluvium.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "alluvium.labels" . | nindent 6 }}
{{- end }}
