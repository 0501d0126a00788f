"""The soak: five nodes under mixed clients and faults for hours."""
