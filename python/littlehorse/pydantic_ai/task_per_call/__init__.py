"""Continues the runs of WfSpecs in which each request to the model and each tool call is a task of its own.

Earlier releases registered such WfSpecs. `tasks` has their task functions, which load the other modules when they are
first called. `agent_steps` executes the tasks, `step_hooks` has what they change in a run of the agent, and
`tool_results` converts the calls that the workflow carries from task to task.
"""
