"""The console in Chromium. ASHLAR_SCREENSHOTS names a folder for pictures of its pages."""
