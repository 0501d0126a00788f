"""The pages of docs/reference. Each module's `page` returns the blocks of one, as Markdown."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
