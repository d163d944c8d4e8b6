"""Prints a made-up day with peaks at noon and in the evening, noise and bursts.

day.csv is the output of `python3 make_day.py 1`. The argument is the seed.
"""

import math
import random
import sys


def peak(hour: float, at: float, width: float) -> float:
    """A bell curve with the height 1."""
    return math.exp(-(((hour - at) / width) ** 2))


chance = random.Random(int(sys.argv[1]) if len(sys.argv) > 1 else 1)
noise = burst = 0.0
print("time,clients")
for minute in range(0, 24 * 60 + 1, 3):
    hour = minute / 60
    noise = 0.8 * noise + 0.08 * (chance.random() - 0.5)
    burst = 0.6 * burst + (0.5 * chance.random() if chance.random() < 0.015 else 0)
    usual = 8_000 + 22_000 * peak(hour, 12.5, 3.5) + 45_000 * peak(hour, 20, 2.2)
    print(f"{minute}m,{round(usual * (1 + noise + burst))}")
