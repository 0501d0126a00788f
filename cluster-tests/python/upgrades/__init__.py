"""Released builds and this one: their stores, mixed clusters and rolling upgrades."""
