"""Commands that deploy definitions and delete them, and those for applications, versions and signed code."""
