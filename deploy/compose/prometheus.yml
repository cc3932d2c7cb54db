global:
  scrape_interval: 5s
  evaluation_interval: 5s
scrape_configs:
  # NodeDown in alerts.yml looks for this name.
  - job_name: quorate
    static_configs:
      - targets: ["alice:7238", "bob:7238", "carol:7238", "dave:7238"]
rule_files:
  - alerts.yml
