"""An app that signs customers up, and bills them each month."""
