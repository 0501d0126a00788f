"""Measurements of speed against goals and bounds."""
