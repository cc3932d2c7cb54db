# Scrapes the four members of docs/operate/production.md. Each client API serves /metrics.
global:
  # With the default of one minute, alerts would come up to a minute later.
  evaluation_interval: 5s
scrape_configs:
  # NodeDown in alerts.yml looks for this name.
  - job_name: quorate
    scrape_interval: 5s
    # For nodes with api.tls-cert, remove the # signs below. ca.pem is the authority that issued the
    # nodes' certificates. Only nodes with api.tls-clients need cert_file and key_file.
    # scheme: https
    # tls_config:
    #   ca_file: ca.pem
    #   cert_file: prometheus.pem
    #   key_file: prometheus-key.pem
    static_configs:
      - targets: ["alice.example.com:7238", "bob.example.com:7238", "carol.example.com:7238", "dave.example.com:7238"]
rule_files:
  - alerts.yml
