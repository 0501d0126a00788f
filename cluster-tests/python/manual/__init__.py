"""The manual: its book, its generated pages and its tutorial."""
