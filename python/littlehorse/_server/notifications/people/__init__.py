"""Tells people about their forms and cases, through the channel with the topic `people`.

`courier.py` is the job. `mailbox.py` stores what a reader has been told, `readers.py` decides what is due, and
`letters.py` puts it into words.
"""
