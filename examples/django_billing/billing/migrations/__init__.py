"""Creates the tables of the app."""
