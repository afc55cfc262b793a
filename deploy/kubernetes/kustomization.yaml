# A cluster in its own namespace. It needs Kubernetes 1.31, four nodes (three with `replicas: 3` in compute.yaml) and an S3 store.
# No image is published: build one and push it to your registry.
#
#     docker build -f deploy/Dockerfile -t REGISTRY/alluvium:TAG . && docker push REGISTRY/alluvium:TAG
#
# Put that image and your store in place of the examples below. Then:
#
#     kubectl create namespace alluvium
#     ALLUVIUM_STORE_ACCESS_KEY=… ALLUVIUM_STORE_SECRET_KEY=… alluvium ctl secrets ./secrets
#     kubectl -n alluvium create secret generic alluvium --from-file=./secrets
#     kubectl apply -k deploy/kubernetes
#
# Each tier has its own image entry and its own ConfigMap, so that a change restarts that tier alone.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: alluvium
resources: [log.yaml, pages.yaml, compactor.yaml, cache.yaml, compute.yaml, control.yaml, balancer.yaml, network.yaml]
# For TLS, see tls/kustomization.yaml.
# components: [tls]
images:
  - {name: alluvium-log, newName: registry.example/alluvium, newTag: "0.3.0"}
  - {name: alluvium-pages, newName: registry.example/alluvium, newTag: "0.3.0"}
  - {name: alluvium-compute, newName: registry.example/alluvium, newTag: "0.3.0"}
  - {name: alluvium-control, newName: registry.example/alluvium, newTag: "0.3.0"}
configMapGenerator:
  # The cluster's identity and its store are shared. This ConfigMap's name has no hash, so a change restarts nothing: apply it with
  # `kubectl rollout restart`, one tier at a time.
  - name: cluster
    options: {disableNameSuffixHash: true}
    literals:
      - ALLUVIUM_CLUSTER_ID=kubernetes
      - ALLUVIUM_CLUSTER_TOKEN_FILE=/secrets/cluster-token
      - ALLUVIUM_LOG_SERVICE=log-1.log:6300,log-2.log:6300,log-3.log:6300
      - ALLUVIUM_STORE=s3://alluvium/database
      # For Amazon's S3, remove the endpoint and name a bucket of your own.
      - ALLUVIUM_STORE_ENDPOINT=https://s3.example
      - ALLUVIUM_STORE_REGION=us-east-1
      - ALLUVIUM_STORE_CREDENTIALS=/secrets/s3-credentials
  - name: log
    literals:
      - ALLUVIUM_ADMIN_LISTEN=0.0.0.0:8432
      - ALLUVIUM_PEERS=1=log-1.log:6300,2=log-2.log:6300,3=log-3.log:6300
  - name: pages
    literals:
      - ALLUVIUM_PAGESERVER_ADMIN_LISTEN=0.0.0.0:8432
      # Half as much again is used while the store is away: 60 of the 64 GiB that pages.yaml claims.
      - ALLUVIUM_PAGESERVER_CACHE=40GiB
  - name: compute
    literals:
      - ALLUVIUM_ADMIN_LISTEN=0.0.0.0:8432
      - ALLUVIUM_TRUSTED_PROXIES=proxies,compute
      - ALLUVIUM_LOG_SLOW_STATEMENTS=1s
      - ALLUVIUM_PEER_LISTEN=0.0.0.0:6500
      - ALLUVIUM_INITIAL_PASSWORD_FILE=/secrets/postgres-password
      # Of the 48 GiB in compute.yaml, the rest is for sorts and joins. A pod that exceeds them is evicted.
      - ALLUVIUM_SPILL_LIMIT=12GiB
      - ALLUVIUM_COLUMNAR_DISK=8GiB
      - ALLUVIUM_DISK_CACHE=16GiB
  - name: balancer
    files: [haproxy.cfg]
