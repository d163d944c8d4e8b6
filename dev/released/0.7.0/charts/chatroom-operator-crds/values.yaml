# This chart has no values of its own. It accepts `enabled` and `global` from a parent chart.
{}
