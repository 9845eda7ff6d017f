#!/bin/sh
# Prints the path of the Chromium that the tests use, or exits with 1 if there is none.
# The headless shell is the same engine without the browser's own window, and needs a third of the processor time.
for name in chromium-headless-shell chromium chromium-browser google-chrome google-chrome-stable; do
  command -v "$name" && exit 0
done
exit 1
