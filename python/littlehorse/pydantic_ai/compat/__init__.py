"""Continues the runs of WfSpecs in which each request to the model and each tool call is a task of its own.

Earlier releases registered such WfSpecs. `agent_steps` executes their tasks, `step_hooks` has what these tasks change
in a run of the agent, and `tool_results` converts the calls that the workflow carries from task to task.
"""
