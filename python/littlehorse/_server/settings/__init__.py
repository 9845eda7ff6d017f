"""Defines the settings of the server and reads them from flags, the environment and files."""
