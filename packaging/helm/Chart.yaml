apiVersion: v2
name: netdb
description: The leaderless Redis
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.27.0-0"
