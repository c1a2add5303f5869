apiVersion: v2
name: verdict
description: Decision server with rules, models and feature flags
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.25.0-0"
