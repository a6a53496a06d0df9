apiVersion: v2
name: cairn
description: A distributed S3 store
type: application
# make dist replaces both versions.
version: 0.0.0
appVersion: latest
kubeVersion: ">=1.30.0-0"
keywords: [s3, object-storage]
