apiVersion: v2
name: proofline
description: A tamper-evident ledger of what AI agents do, with relays, a console, monitoring and backups
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.29.0-0"
