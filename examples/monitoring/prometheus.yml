# Add these to your Prometheus configuration. With the job name "gossamer", even a node that never responded raises an alert.
rule_files:
  - alerts.yml

scrape_configs:
  - job_name: gossamer
    scrape_interval: 15s
    static_configs:
      - targets: ['10.0.0.1:4191', '10.0.0.2:4191', '10.0.0.3:4191']
