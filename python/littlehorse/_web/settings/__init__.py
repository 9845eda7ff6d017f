"""The settings of a web process. A server checks them and opens the port without importing `littlehorse._web`.

| Files | Job |
|---|---|
| `process`, `address` | what may be served where, and which server it shows |
| `listening_socket`, `tls` | the port and its certificate |
| `webhooks`, `signatures` | the file of inbound webhooks, and how each sender signs |
"""
