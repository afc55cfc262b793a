{{- /* The bundled S3 store. */}}
{{- if .Values.bundledStore.enabled }}
{{- $store := .Values.store }}
{{- if or $store.endpoint $store.authority (values $store.credentials | compact) (not (hasPrefix "s3://" $store.url)) }}
{{- fail "the values of `store` name another store: set bundledStore.enabled to false" }}
{{- end }}
{{- $tier := merge (dict "tier" "store" "own" .Values.bundledStore "size" .Values.bundledStore.storage) . }}
apiVersion: v1
kind: Service
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  selector: {{- include "alluvium.labels" $tier | nindent 4 }}
  ports: [{name: s3, port: 9000}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  replicas: 1
  serviceName: {{ include "alluvium.name" $tier }}
  selector:
    matchLabels: {{- include "alluvium.labels" $tier | nindent 6 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args: [server, /data, --certs-dir, /secrets]
          env:
            - {name: MINIO_ROOT_USER_FILE, value: /secrets/s3-user}
            - {name: MINIO_ROOT_PASSWORD_FILE, value: /secrets/s3-password}
            - {name: HOME, value: /tmp}
          ports: [{name: s3, containerPort: 9000}]
          readinessProbe: {httpGet: {path: /minio/health/ready, port: s3, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 5}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {sizeLimit: 64Mi}}
        - name: secrets
          secret:
            secretName: {{ .Release.Name }}-secrets
            defaultMode: 0440
            items:
              - {key: s3-user, path: s3-user}
              - {key: s3-password, path: s3-password}
              - {key: store-certificate.pem, path: public.crt}
              - {key: store-key.pem, path: private.key}
              - {key: store-authority.pem, path: CAs/store.crt}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "alluvium.claim" $tier | nindent 8 }}
{{- end }}
