apiVersion: v2
name: quorate
description: One or more replicas of a Quorate ledger
version: 0.4.0
appVersion: 0.4.0
# A load balancer must carry both TCP and UDP.
kubeVersion: ">=1.26.0-0"
