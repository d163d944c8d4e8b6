# Reviewed differences from the previous release. README.md describes the entries.
[]
