global: {scrape_interval: 5s, evaluation_interval: 15s}
rule_files: [rules.yml]
scrape_configs:
  - job_name: alluvium
    scheme: https
    # An address that is found by DNS is in no certificate, and all tiers have the same one.
    tls_config: {ca_file: /authorities/cluster.pem, server_name: log1}
    static_configs:
      - targets: ["log1:8432", "log2:8432", "log3:8432"]
        labels: {tier: log}
      - targets: ["pages1:8432", "pages2:8432", "compactor:8432"]
        labels: {tier: pages}
      - targets: ["compute1:8432", "compute2:8432", "compute3:8432", "compute4:8432"]
        labels: {tier: compute}
    # The cache node runs only with its profile.
    dns_sd_configs: [{names: [cache1], type: A, port: 8432}]
    relabel_configs: [{source_labels: [__meta_dns_name], regex: cache1, target_label: tier, replacement: cache}]
  - job_name: control
    scheme: https
    tls_config: {ca_file: /authorities/clients.pem, server_name: control}
    static_configs: [{targets: ["control:8430"], labels: {tier: control, job: alluvium}}]
  - job_name: gateways
    static_configs: [{targets: ["gateway1:8432", "gateway2:8432"], labels: {tier: gateway, job: alluvium}}]
