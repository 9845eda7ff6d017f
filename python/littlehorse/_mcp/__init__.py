"""A Model Context Protocol server: language-model assistants use workflows as tools.

`server` answers the requests of the protocol, `catalog` finds the workflows, `names` derives valid tool names,
`tools` implements the tools, `run_state` describes a run, and `http_listener` serves HTTP. All
calls go to the workflow server through `littlehorse.client`, with the rights of the settings.
See docs/connect/assistants.md.
"""
