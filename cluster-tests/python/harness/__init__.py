"""What the tests of all areas share."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
