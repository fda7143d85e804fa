apiVersion: v2
name: proofline
description: A tamper-evident ledger of what AI agents do, with relays, a console, monitoring and backups
version: 0.8.0-dev
appVersion: 0.8.0-dev
kubeVersion: ">=1.29.0-0"
