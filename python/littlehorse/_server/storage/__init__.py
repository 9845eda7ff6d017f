"""Files of the data directory: layout, open stores, copies, checks and salvage."""
