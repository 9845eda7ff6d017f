"""Decides which servers of a cluster store which run shard, and gives each server its planned replicas.

```text
placement_registry.py  servers of each shard, in metadata    copies.py            number of copies, in metadata
placement_planner.py   plans them, on one server             placement_delays.py  what moves wait for
placement_plan.py      which servers store which shard       server_loads.py      what each server stores and can store
leader_plan.py         which server leads which shard        slot_plan.py         which hash slots move to which shard
group_controller.py    changes groups as planned             server_report.py     state of groups and storage
replica_keeper.py      fetches and deletes replicas          load_meter.py        how busy each replica is
replica_service.py     connects these parts
```

Every shard has a plan. Until there are more servers than copies, it follows from the list of members and is not stored.
"""
