# The defaults that the chart adds to `mode`. They equal those of the CRD, which a test of the operator checks.
# The API server applies a default only once, so only a rendered value lets `helm upgrade` reach an existing room.
stateful:
  shards: 4
  tolerate: {nodeFailures: 1}
  storage: {size: 1Gi, retain: Retain}
managedStore: {retain: Retain}
