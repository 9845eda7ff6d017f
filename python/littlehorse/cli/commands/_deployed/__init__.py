"""The commands about what is deployed: applications, the versions of workflows, and the signing of their code."""
