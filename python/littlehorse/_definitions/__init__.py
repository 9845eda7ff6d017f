"""What this engine adds to the definitions of the contract. The SDK and the server both import these modules.

| File | Adds |
|---|---|
| `calls` | how a Python call was written, and which arguments it has omitted |
| `limit_numbers` | the numbers of limits on tasks and runs |
| `missing_results` | what a failure records about the result of a skipped step |
| `searchable_fields` | the names of the fields of records by which runs can be searched |
| `spec_extensions` | the names by which a WfSpec requests the behaviour of a Python workflow |
| `workflow_release` | the release of the program that registered a version |
| `workflow_source` | the source from which a version was compiled |
"""
