{{- /*
The store's accounts, and the job that waits for the store, creates the bucket and the key ring, and tries conditional PUT. In the bundled
store it also creates the accounts. It is no hook, because that store must be installed before it and the tiers need it to become ready.
*/}}
{{- $tier := merge (dict "tier" "bucket" "own" .Values.jobs) . }}
{{- range $account, $annotations := .Values.store.serviceAccountAnnotations }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "alluvium.metadata" (merge (dict "tier" $account) $) | nindent 2 }}
  {{- with $annotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
---
{{- end }}
{{- /* A job cannot be changed, and tools that only render the chart always have revision 1. */}}
{{- $version := list .Release.Revision .Chart.Version .Values | toJson | sha256sum | trunc 8 }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "alluvium.metadata" (merge (dict "name" (printf "%s-bucket-%s" .Release.Name $version)) $tier) | nindent 2 }}
spec:
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      restartPolicy: Never
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - ctl
            - prepare-store
            - --wait=2min
            {{- if .Values.bundledStore.enabled }}
            - --accounts=/secrets
            {{- end }}
          env: {{- include "alluvium.env" $tier | nindent 12 }}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - {{- include "alluvium.secrets" $tier | nindent 10 }}
