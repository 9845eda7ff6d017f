apiVersion: v2
name: littlehorse-engine
description: Three servers of a workflow engine (LittleHorse 1.3), of which one may fail
type: application
version: 1.4.0
appVersion: "0.5.0"
