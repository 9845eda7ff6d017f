"""Files of the data directory: layout, backups, copies, checks and salvage."""
