apiVersion: v2
name: sorcha-operator
description: Runs networks of Sorcha peers from SorchaPeerNetwork manifests.
type: application
# The chart has the same version as the programs.
version: 0.5.0
appVersion: 0.5.0
keywords:
- sorcha
- peer-to-peer
- operator
annotations:
  artifacthub.io/license: Apache-2.0
