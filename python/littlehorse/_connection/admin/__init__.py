"""Administrative RPCs, which are no part of the contract: their messages (`admin_pb2`) and a client.

`proto/admin/admin.proto` declares them. `struct_form` gives their messages a JSON form.
"""
