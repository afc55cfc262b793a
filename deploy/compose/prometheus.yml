global: {scrape_interval: 5s, evaluation_interval: 15s}
rule_files: [rules.yml]
scrape_configs:
  - job_name: alluvium
    static_configs:
      - targets: ["log1:8432", "log2:8432", "log3:8432"]
        labels: {tier: log}
      - targets: ["pages1:8432", "pages2:8432", "compactor:8432"]
        labels: {tier: pages}
      - targets: ["compute1:8432", "compute2:8432", "compute3:8432", "compute4:8432"]
        labels: {tier: compute}
      - targets: ["control:8430"]
        labels: {tier: control}
    # The cache node runs only with its profile.
    dns_sd_configs: [{names: [cache1], type: A, port: 8432}]
    relabel_configs: [{source_labels: [__meta_dns_name], regex: cache1, target_label: tier, replacement: cache}]
