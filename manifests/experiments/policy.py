"""An autoscaling policy for experiments: a fixed headroom, and twice the nodes for a full room."""

import json
import math
import sys

for line in sys.stdin:
    room = json.loads(line)
    nodes: int = math.ceil((room["connections"] + room["parameters"]["buffer"]) / room["maxConnections"])
    if room["refusing"] == room["serving"]:
        nodes = max(nodes, 2 * room["serving"])
    if room["serving"] < room["replicas"]:
        # Clients may be waiting for the nodes that start.
        nodes = max(nodes, room["replicas"])
    print(nodes, flush=True)
