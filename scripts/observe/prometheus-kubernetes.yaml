# Configuration of Prometheus for the pods of scripts/package/kubernetes.yaml in the namespace `default`.
global: {scrape_interval: 15s, evaluation_interval: 15s}
scrape_configs:
  - job_name: ringway
    static_configs:
      - targets:
          - ringway-1.ringway.default.svc:7500
          - ringway-2.ringway.default.svc:7500
          - ringway-3.ringway.default.svc:7500
rule_files: [alerts.yaml]
