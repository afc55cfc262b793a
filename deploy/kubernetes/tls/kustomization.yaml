# TLS between the tiers, for Postgres clients and for the admin API. Enable it in ../kustomization.yaml before the first start: all
# processes of a cluster use TLS, or none does. The secret alluvium-tls needs authority.pem, certificate.pem and key.pem. For a trial:
#
#     alluvium ctl certificates ./tls log-{1..3}.log pages-{0..9}.pages cache-{0..9}.cache compute-{0..19}.compute \
#         {postgres,postgres-reads,control}.alluvium
#     kubectl -n alluvium create secret generic alluvium-tls --from-file=./tls
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: cluster
    behavior: merge
    options: {disableNameSuffixHash: true}
    literals:
      - ALLUVIUM_CLUSTER_TLS_AUTHORITY=/tls/authority.pem
      - ALLUVIUM_CLUSTER_TLS_CERTIFICATE=/tls/certificate.pem
      - ALLUVIUM_CLUSTER_TLS_KEY=/tls/key.pem
      - ALLUVIUM_TLS_CERTIFICATE=/tls/certificate.pem
      - ALLUVIUM_TLS_KEY=/tls/key.pem
      - ALLUVIUM_REQUIRE_TLS=true
patches:
  - target: {kind: StatefulSet|Deployment, name: log|pages|compactor|cache|compute|control}
    patch: |-
      - {op: add, path: /spec/template/spec/volumes/-, value: {name: tls, secret: {secretName: alluvium-tls, defaultMode: 288}}}
      - {op: add, path: /spec/template/spec/containers/0/volumeMounts/-, value: {name: tls, mountPath: /tls, readOnly: true}}
  - target: {kind: Deployment, name: control}
    patch: '[{"op": "add", "path": "/spec/template/spec/containers/0/readinessProbe/httpGet/scheme", "value": "HTTPS"}]'
