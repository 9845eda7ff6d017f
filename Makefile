# All tasks of this repository; `make` alone lists the main ones. Stamp files in .venv/ make repeated calls fast.
SHELL := /bin/sh
.DEFAULT_GOAL := help
.PHONY: help help-all build release release-pgo wheel wheel-plain run check test test-all test-rest ready check-rust check-peers check-python downloads test-rust test-python test-wire test-durable test-sdk test-cli test-web test-server test-rust-slow test-bench advisories test-installed test-wheel test-packaging test-versions verify verify-macos image-test fix bench bench-cost check-cost check-sweep bench-features bench-goals bench-suites load load-web fuzz fuzz-edge sim sim-mutants control-seeds placement-seeds durable-seeds call-seeds repair-seeds edit-seeds kill-walk kill-soak limit-soak worker-soak ledger-soak cluster-soak cluster-flood growth-soak nemesis-soak backups docs pin status clean

# Python stores its compiled code even if the environment disables that. Otherwise each test server compiles all of it.
unexport PYTHONDONTWRITEBYTECODE
# The programs that .ci/install has installed.
export PATH := $(CURDIR)/.tools/bin:$(PATH)

VENV := .venv
WIRE := .venv-wire
LOCUST := .venv-locust
DOCS := $(VENV)/docs
AUDIT := $(VENV)/audit
STAMPS := $(VENV)/stamps
WEB := python/littlehorse/_web/dashboard/web
PROVIDER := tests/support/openid_provider
PY := $(VENV)/bin/python
ASYNC_CLIENT := python/littlehorse/client/asynchronous
PROTOS := $(wildcard proto/littlehorse/*.proto proto/admin/*.proto proto/internal/*.proto)
RUST := $(shell find rust -name '*.rs' -o -name 'Cargo.toml' -o -name 'protoc.sh')
# How the extension is built. `quick` is cargo's profile `dev`, which the Rust tests share: it compiles in minutes and keeps
# all assertions. `checked` is the same with a little optimisation, for the long tests. `release` is optimised like an
# installation from source, which takes several minutes more.
EXTENSION ?= quick
CHECKED := --config .cargo/checked.toml
# tokio/test-util is the feature set of the Rust tests, so that tokio's dependents are compiled once. extension-module keeps
# maturin's build of pyo3 (for Python only) apart from the other one; otherwise they would replace each other in every build.
QUICK_FEATURES := tokio/test-util,extension-module
# Clears the flags of `make -j`: cargo chooses its number of jobs itself.
DEVELOP = MAKEFLAGS= VIRTUAL_ENV="$(CURDIR)/$(VENV)" $(VENV)/bin/maturin develop --locked
# Profile of a server under load, and the environment of a build that is optimised by it. The profile names functions by
# their symbols, which depend on whether cargo gets a target: both builds have one.
PROFILE := $(CURDIR)/target/pgo/server.profdata
BY_PROFILE = CARGO_TARGET_DIR="$(CURDIR)/target/pgo" CARGO_BUILD_TARGET="$$(rustc --print host-tuple)" RUSTFLAGS="-Cprofile-use=$(PROFILE)"
WHEEL = $(PY) -m pip wheel --disable-pip-version-check --no-deps
# maturin checks which libraries the extension needs, and tags the wheel with the oldest systems that have them.
PORTABLE = MATURIN_PEP517_ARGS="--profile wheel --compatibility pypi $$MATURIN_PEP517_ARGS"
# The Python tests of `make check`.
QUICK_TESTS := tests/connection/admin tests/durable/compiler tests/durable/language \
	tests/values tests/workflow tests/shard tests/runs/story tests/web/dashboard/serving/test_built_page.py \
	tests/wire/calls tests/wire/runs
# The Python tests of `make test`, by part. The server gets every folder that is not named here, so none is left out.
DURABLE_TESTS := tests/agents tests/durable tests/examples tests/pydantic_ai tests/released
SDK_TESTS := tests/applications tests/client tests/contract tests/testing tests/values tests/worker tests/workflow
CLI_TESTS := tests/cli tests/conformance tests/docs tests/interfaces tests/mcp tests/operations tests/runs
WEB_TESTS := tests/web
OTHER_TIERS := tests/packaging tests/tidy
SERVER_TESTS := tests $(addprefix --ignore ,$(DURABLE_TESTS) $(SDK_TESTS) $(CLI_TESTS) $(WEB_TESTS) $(OTHER_TIERS))
PYTHON_TESTS := tests $(addprefix --ignore ,$(OTHER_TIERS))
# Parts of the names of the Rust tests that only `make test-all` runs. Python tests have the mark `slow` instead.
SLOW_RUST := planted_ no_seed_with_moving limits_hold_for_random changed_limits_count_random a_visible_run_stays \
	no_seed_finds_a_violation
# Parts of the names of the Rust tests that search through seeds. Python tests have the mark `costly` instead.
COSTLY_RUST := no_seed_ a_missing_repair random_inputs_hold control:: properties::
# COSTLY=1 adds the costly tests to `make test` and its parts. Continuous integration and `make test-all` set it.
UNLESS_COSTLY = $(if $(COSTLY),, and not costly)
SKIPPED_RUST = $(SLOW_RUST) $(if $(COSTLY),,$(COSTLY_RUST))
# The parts of `make test-all`. It remembers each part that has passed, so none should be long.
MAIN_PARTS := test-durable test-sdk test-cli test-web test-server test-wire
SLOW_PARTS := $(addprefix test-slow-,durable sdk cli web server faults cluster)
# A part with & runs beside those that follow it. The tests of faults and clusters need a calm machine, and come last.
REST_PARTS := 'test-rust-slow&' test-slow-durable test-installed 'docs&' 'check-peers&' test-slow-cli 'test-packaging&' \
	$(addprefix test-slow-,sdk server web faults cluster)
.PHONY: $(SLOW_PARTS)
# Number of concurrent Python tests: two more than processors, because tests often wait. Each process costs a collection.
TOGETHER ?= -n $(shell expr $$(getconf _NPROCESSORS_ONLN) + 2) --dist worksteal
# Duration of `make load`, and other options of its driver.
LOAD_ARGS ?= --seconds 30
# Options of `make bench` and `make load-web`: see bench/README.md and loadtest/README.md.
BENCH_ARGS ?=
COMPARE ?=
LAST_RELEASE = $$($(PY) -c 'from tests.released.copies import PINNED_RELEASES; print([*PINNED_RELEASES.values()][-1])')
LOCUST_ARGS ?= --profile steady

# Target and duration of `make fuzz`.
TARGET ?= machine
SECONDS ?= 60

# What a newcomer needs.
MAIN_TARGETS := run build check test fix docs release wheel clean help-all

help: ## list the main targets
	@for target in $(MAIN_TARGETS); do \
		awk -F ':.*## ' -v target=$$target '$$1 == target { printf "  make %-9s %s\n", $$1, $$2 }' $(MAKEFILE_LIST); done

help-all: ## list all targets: also benchmarks, fault tests and fuzzing
	@awk -F ':.*## ' '/^##@ / { printf "\n%s:\n", substr($$0, 5) } /^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Build and run
build: $(STAMPS)/client $(STAMPS)/$(EXTENSION) ## build everything, quickly; leaves .venv/bin/lh

release: $(STAMPS)/client $(STAMPS)/release ## build everything optimised, for real loads and measurements

release-pgo: $(PROFILE) ## the same, optimised like `make wheel`: faster, but it builds everything twice, mostly on one core
	@rm -f $(STAMPS)/checked
	@$(BY_PROFILE) $(DEVELOP) --profile wheel
	@$(PY) -m tools.pgo $(PROFILE) python/littlehorse/_core.abi3.so
	@touch $(STAMPS)/quick $(STAMPS)/release

wheel: $(PROFILE) ## build a wheel with the server in dist/, optimised by a profile; manylinux on Linux
	@rm -rf target/pgo/unchecked
	@$(BY_PROFILE) $(PORTABLE) $(WHEEL) --wheel-dir target/pgo/unchecked .
	@$(PY) -m tools.pgo $(PROFILE) target/pgo/unchecked/*.whl
	@mkdir -p dist
	@mv -v target/pgo/unchecked/*.whl dist/

wheel-plain: $(STAMPS)/prerequisites ## the same without a profile: a tenth slower, but it builds everything once
	@$(PORTABLE) $(WHEEL) --wheel-dir dist .


run: build ## run the quickstart process on its own server, step by step
	@$(PY) examples/quickstart/run.py

##@ Check
check: ## lints, types and the quick tests: for every change
	@MAKE="$(MAKE)" tools/parts.sh ready 'check-python&' verify check-rust

test: ## all cheap tests, and one whole journey through each feature; COSTLY=1 adds the other main cases
	@MAKE="$(MAKE)" tools/parts.sh ready 'test-rust&' test-python test-wire

test-all test-rest: export EXTENSION = checked
test-all: export COSTLY = 1
test-all: ready ## all checks and tests; continues after a failure, and the next call resumes if the source is unchanged
	@MAKE="$(MAKE)" tools/parts.sh --resume $(STAMPS)/passed 'verify&' 'test-rust&' $(MAIN_PARTS) $(REST_PARTS)

test-rest: ready ## the slow half of `make test-all`: soaks, the kill walk, long browser tests, upgrades and packages
	@MAKE="$(MAKE)" tools/parts.sh --resume $(STAMPS)/passed $(REST_PARTS)

verify: build ## check style, types, lints and layout; never writes
	$(VENV)/bin/ruff check .
	$(VENV)/bin/ruff format --check .
	$(VENV)/bin/mypy
	$(PY) -m mypy.stubtest littlehorse._core --allowlist tools/stubtest-allowlist.txt
	cargo fmt --all --check
	$(if $(findstring clippy,$(RUSTC_WORKSPACE_WRAPPER)),,cargo clippy --locked --workspace --all-targets -- -D warnings)
	$(PY) -m pytest tests/tidy -q
	$(PY) tools/advisories.py

advisories: $(AUDIT)/stamp ## compare the locked packages with published advisories; needs cargo-audit, from .ci/install
	PATH="$(CURDIR)/$(AUDIT)/bin:$$PATH" $(PY) tools/advisories.py --strict

# The two crates with C code would need a compiler for macOS. A check links nothing, so their build scripts are left out.
verify-macos: $(STAMPS)/requirements ## type-check the Rust code for macOS; needs `rustup target add aarch64-apple-darwin`
	cargo clippy --locked --package lh_python --target aarch64-apple-darwin \
		$(foreach library,mimalloc ring_core_0_17_14_,--config 'target.aarch64-apple-darwin.$(library).rustc-cfg=[]') -- -D warnings

image-test: build ## build the container image with debootstrap, and run workers, backups and restores in it with Podman; needs root
	$(PY) -m pytest tests/packaging/image_tests.py

fix: build ## format code, fix simple problems, and renew the generated reference
	$(VENV)/bin/ruff check --fix .
	$(VENV)/bin/ruff format .
	cargo fmt --all
	$(PY) tests/tidy/rules.py --write
	$(PY) -m tools.manual.reference

##@ Test one part of `make test`
test-durable: ready ## Python workflows, agents and the data of earlier releases
	$(PY) -m pytest $(DURABLE_TESTS) -m "not slow$(UNLESS_COSTLY)" $(TOGETHER)

test-sdk: ready ## clients, workers, the workflow builder and the test fixtures
	$(PY) -m pytest $(SDK_TESTS) -m "not slow$(UNLESS_COSTLY)" $(TOGETHER)

test-cli: ready ## `lh`, the assistant tools and the commands in the manual
	$(PY) -m pytest $(CLI_TESTS) -m "not slow$(UNLESS_COSTLY)" $(TOGETHER)

test-web: ready ## the dashboard, also in Chromium, the HTTP API and logins
	$(PY) -m pytest $(WEB_TESTS) -m "not slow$(UNLESS_COSTLY)" $(TOGETHER)

test-server: ready ## the server, clusters, faults, security, and all other Python tests
	$(PY) -m pytest $(SERVER_TESTS) -m "not slow$(UNLESS_COSTLY)" $(TOGETHER)

# lh_proto is generated and has no tests. `make test-rest` looks for tests in the documentation.
test-rust: build ## the machine, the engine and the simulator
	@echo "== Rust tests"
	cargo test --locked --workspace --exclude lh_proto --quiet --tests --examples -- $(SKIPPED_RUST:%=--skip %)

test-wire: build $(WIRE)/stamp ## the published Python client against this server
	@echo "== The published client against this server"
	$(WIRE)/bin/python -m pytest tests/wire -m "not once$(UNLESS_COSTLY)" $(TOGETHER)

##@ Measure
bench: release $(STAMPS)/load $(STAMPS)/machine $(WIRE)/stamp ## measure all quick cases (BENCH_ARGS="--only chain10", COMPARE=REV)
	$(PY) -m bench $(if $(COMPARE),--compare $(COMPARE)) $(BENCH_ARGS)

bench-cost: release $(STAMPS)/load ## instructions per task and per order; needs valgrind (COMPARE=REV, BENCH_ARGS="--only worker_order")
	$(PY) -m bench.cost $(if $(COMPARE),--compare $(COMPARE)) $(BENCH_ARGS)

check-cost: release $(STAMPS)/load ## the same; fails if a count exceeds that of the last release by more than 2%
	$(PY) -m bench.cost --compare "$(LAST_RELEASE)" --limit 2 $(BENCH_ARGS)

check-sweep: release ## the cost per unit of work at doubling sizes; fails on a jump (BENCH_ARGS="--only value,text")
	$(PY) -m bench.sweep $(BENCH_ARGS)

bench-features: release ## the same jobs through each interface, at two sizes (BENCH_ARGS="--only ids,rows")
	$(PY) -m bench.features $(BENCH_ARGS)

bench-goals: release $(STAMPS)/load ## tasks per second and the gap between tasks, beside their goals (BENCH_ARGS="--on one,cloud")
	$(PY) -m bench.goals $(BENCH_ARGS)

bench-suites: release $(STAMPS)/load $(STAMPS)/machine ## pytest-benchmark suites: latency of single calls, cost of the machine
	$(PY) -m pytest bench/suites $(BENCH_ARGS)

load: release $(STAMPS)/load ## put a steady load on a new server (LOAD_ARGS="--seconds 30")
	$(PY) -m bench.steady $(LOAD_ARGS)

load-web: release $(LOCUST)/stamp ## Locust with its web page, on a new server (LOCUST_ARGS="--profile steady")
	PYTHONPATH=python $(LOCUST)/bin/python -m loadtest $(LOCUST_ARGS)

##@ Inject faults into real servers
kill-walk: build ## inject a fault into every disk call, with strace (WALK_ARGS="--surface log --step 5")
	$(PY) -m tests.faults.walk $(WALK_ARGS)

kill-soak: build $(STAMPS)/checker ## kill -9 under load many times, then check the history (SOAK_ARGS="--kills 200 --seed 1")
	$(PY) -m tests.faults.soak $(SOAK_ARGS)

limit-soak: build ## kill servers and workers, and count how many limited tasks run at a time (LIMIT_ARGS="--kills 100 --seed 1")
	$(PY) -m tests.server.limits.soak $(LIMIT_ARGS)

worker-soak: build ## signal, block and pause workers and their server, and look for attempts that overlap or end twice (WORKER_ARGS="--faults 200 --seed 1")
	$(PY) -m tests.worker.soak $(WORKER_ARGS)

ledger-soak: build ## reset, kill and restart a cluster and its workers; no run may fail, and no effect repeat (LEDGER_ARGS="--faults 200 --kills-workers")
	$(PY) -m tests.server.cluster.live.workers.soak $(LEDGER_ARGS)

cluster-soak: build $(STAMPS)/checker ## three servers that are killed, restarted and replaced under load (CLUSTER_ARGS="--kills 100 --seed 1")
	$(PY) -m tests.server.cluster.live $(CLUSTER_ARGS)

cluster-flood: build ## kill leaders under a million tasks, then check every result (FLOOD_ARGS="--operations 10000")
	$(PY) -m tests.server.cluster.live.flood $(FLOOD_ARGS)

growth-soak: build ## splits, moves, kills, restores, full disks and lost shards under load (GROWTH_ARGS="--splits 5 --seed 1")
	$(PY) -m tests.server.cluster.live.growth $(GROWTH_ARGS)

nemesis-soak: build $(STAMPS)/checker ## frozen servers, bad disks, links and clocks during splits, moves and backups (NEMESIS_ARGS="--faults 300 --seed 1")
	$(PY) -m tests.server.cluster.live.nemesis $(NEMESIS_ARGS)

backups: build ## back up a server under load, restore and start each backup (BACKUP_ARGS="--backups 100")
	$(PY) -m tests.faults.backups $(BACKUP_ARGS)

##@ Search for bugs with generated inputs
fuzz: $(STAMPS)/requirements ## search for inputs that break a property (TARGET=machine SECONDS=60); needs cargo-fuzz
	@cargo fuzz --version >/dev/null 2>&1 || { echo "cargo-fuzz is missing: cargo install --locked cargo-fuzz"; exit 1; }
	@mkdir -p rust/fuzz/corpus/$(TARGET)
	cargo fuzz run --fuzz-dir rust/fuzz --sanitizer none $(TARGET) rust/fuzz/corpus/$(TARGET) rust/lh_fuzz/inputs/$(TARGET) \
		-- -max_total_time=$(SECONDS) -timeout=20 -rss_limit_mb=2048 -max_len=4096

fuzz-edge: build $(STAMPS)/fuzz ## the same for the Python edge, with atheris (SECONDS=60)
	@mkdir -p tests/fuzz/corpus
	$(PY) -m tests.fuzz tests/fuzz/corpus tests/fuzz/inputs -max_total_time=$(SECONDS) -timeout=20 -rss_limit_mb=2048 -max_len=4096

sim: $(STAMPS)/requirements ## replay a seed of the simulator (SEED=7), or run many (SEEDS=500); of a cluster with SERVERS=3, with three copies that move by SERVERS=5 MOVES=1, with runs that move between shards by SLOTS=1, with Python's activations by SCRIPTS=1, with late reports by LATE=1, with long outages by OUTAGES=1
	@cargo run --locked --profile sim --quiet -p lh_sim -- $(if $(SEED),--seed $(SEED),--seeds $(or $(SEEDS),500)) \
		--servers $(or $(SERVERS),1) $(if $(MOVES),--moves) $(if $(SLOTS),--slots) $(if $(SCRIPTS),--scripts) $(if $(LATE),--late) $(if $(FILES),--files) $(if $(OUTAGES),--outages)

sim-mutants: $(STAMPS)/requirements ## count the seeds in which the simulator finds each planted bug (SEEDS=100)
	@cargo run --locked --profile sim --quiet -p lh_sim -- mutants --seeds $(or $(SEEDS),100)

placement-seeds: build ## step the control loops of 200 simulated servers with 1,024 shards under failures (SEEDS=1000)
	LH_LARGE_SEEDS=$(or $(SEEDS),1000) $(PY) -m pytest -q -n auto tests/server/cluster/simulation/test_large_cluster.py

control-seeds: $(STAMPS)/requirements ## apply random operations to random runs, and check them against a model (SEEDS=10000 FIRST=0, or SEED=7)
	@CONTROL_SEED=$(SEED) CONTROL_FIRST=$(FIRST) CONTROL_SEEDS=$(or $(SEEDS),10000) \
		cargo test --locked --profile sim --quiet -p lh_machine --test machine control:: -- --nocapture

durable-seeds: build ## compare generated Python workflows with CPython (SEEDS=10000 FIRST=0, or SEED=7)
	$(PY) -m tests.durable.generated $(if $(SEED),--first $(SEED) --seeds 1,--first $(or $(FIRST),0) --seeds $(or $(SEEDS),10000))
	$(if $(SEED),,$(PY) -m tests.durable.generated.objects --first $(or $(FIRST),0) --seeds $(or $(SEEDS),2000))

call-seeds: build ## compare generated calls and settings with plain Python (SEEDS=2000 FIRST=0)
	$(PY) -m tests.durable.calls --first $(or $(FIRST),0) --seeds $(or $(SEEDS),2000)
	$(PY) -m tests.durable.calls --releases --first $(or $(FIRST),0) --seeds $(or $(SEEDS),2000)
	$(PY) -m tests.durable.calls.libraries

repair-seeds: build ## fail and repair generated Python workflows (SEEDS=5000)
	$(PY) -m tests.durable.generated --repairs --seeds $(or $(SEEDS),5000)

edit-seeds: build ## edit generated Python workflows under open runs (SEEDS=5000)
	$(PY) -m tests.durable.versions --seeds $(or $(SEEDS),5000)

##@ Other
docs: build $(DOCS)/stamp ## build the manual as a website in target/manual/site; a broken link fails the build
	@$(PY) -m tools.manual $(DOCS)/bin/zensical target/manual

pin: build ## record the names, compiled variants, timers and open runs of this release in tests/released
	$(PY) -m pytest tests/released/test_names.py -q
	$(PY) -m tests.released.pin

status: build ## print which RPCs of the contract are built, from the route table
	@$(PY) tools/status.py

clean: ## remove all built files
	rm -rf $(VENV) $(WIRE) $(LOCUST) $(WEB)/node_modules $(PROVIDER)/node_modules .tools target dist bench/out loadtest/out

# --- parts of the tiers of tests -------------------------------------------------------------------------------------
# Everything that the tests need. Published clients are downloaded while the extension compiles.
ready:
	@$(MAKE) --no-print-directory -j 5 build $(STAMPS)/browser downloads

# The part of that which needs no build.
downloads: $(WIRE)/stamp $(STAMPS)/java $(STAMPS)/web $(STAMPS)/provider

check-rust: build
	cargo test --locked --workspace --quiet --lib --test machine -- --skip control::

# The benchmark's driver for Restate is a workspace of its own.
check-peers:
	cargo clippy --locked --quiet --manifest-path rust/restate_load/Cargo.toml --target-dir target/restate_load -- -D warnings

check-python: ready
	$(PY) -m pytest $(QUICK_TESTS) -q -m "not slow" -n 2

test-rust-slow: build
	@echo "== Slow Rust tests"
	cargo test --locked --workspace --quiet --lib --bins -- $(SLOW_RUST)
	cargo test $(CHECKED) --locked --workspace --quiet --test '*' -- $(SLOW_RUST)
	cargo test --locked --workspace --quiet --doc
	ALL_SEEDS=1 cargo test $(CHECKED) --locked --workspace --quiet --test machine -- $(SLOW_RUST:%=--skip %)

test-python: $(STAMPS)/collected
	@echo "== Python tests, our own SDK"
	$(PY) -m pytest $(PYTHON_TESTS) -m "not slow$(UNLESS_COSTLY)" $(TOGETHER)

test-slow-durable: FOLDERS = $(DURABLE_TESTS)
test-slow-sdk: FOLDERS = $(SDK_TESTS)
test-slow-cli: FOLDERS = $(CLI_TESTS)
test-slow-web: FOLDERS = $(WEB_TESTS)
test-slow-server: FOLDERS = $(SERVER_TESTS) $(addprefix --ignore tests/,faults server/cluster/live bench)
test-slow-faults: FOLDERS = tests/faults
test-slow-cluster: FOLDERS = tests/server/cluster/live
test-bench: FOLDERS = tests/bench
# Fewer at a time: unlike the others, these tests keep the processors busy.
$(SLOW_PARTS) test-bench test-installed: TOGETHER = -n $(shell expr $$(getconf _NPROCESSORS_ONLN) + 1) --dist worksteal
$(SLOW_PARTS) test-bench: ready
	@echo "== Slow Python tests: $@"
	$(PY) -m pytest $(FOLDERS) -m slow $(TOGETHER)

test-installed: ready
	@echo "== The tests of agents, with their application in site-packages"
	$(PY) -m tests.agents.installed $(TOGETHER)

test-wheel: build
	@echo "== The README's first commands with an installed wheel"
	$(PY) -m pytest tests/packaging/test_install.py -k "readme or annotations"

# In one process, because the tests share their wheels.
test-packaging: build
	@echo "== Packages"
	$(PY) -m pytest tests/packaging

# The server's wheel has the extension of `make build`.
test-versions: ready
	@rm -rf $(VENV)/versions
	@MAKEFLAGS= $(VENV)/bin/maturin build --quiet --locked --features $(QUICK_FEATURES) --interpreter $(PY) \
		--auditwheel skip --compression-method stored --out $(VENV)/versions
	@$(WHEEL) --quiet --no-build-isolation --wheel-dir $(VENV)/versions ./sdk
	$(PY) -m tests.versions $(VENV)/versions $(VERSIONS) -- $(TOGETHER)

# --- what the targets need -------------------------------------------------------------------------------------------
$(STAMPS)/prerequisites:
	@tools/prerequisites.sh "$(PYTHON)" >/dev/null
	@echo "== [1/4] Python environment in $(VENV)"
	@test -x $(PY) || "$$(tools/prerequisites.sh "$(PYTHON)")" -m venv $(VENV)
	@mkdir -p $(STAMPS) && touch $@

# Python compiles the modules that are imported, which are a small part of those that pip installs.
$(STAMPS)/requirements: requirements/dev.txt | $(STAMPS)/prerequisites
	@echo "== [2/4] locked requirements"
	@$(PY) -m pip install --disable-pip-version-check --no-compile -r requirements/dev.txt
	@touch $@

$(STAMPS)/model: $(PROTOS) proto/generate.py $(STAMPS)/requirements | $(STAMPS)/client
	@echo "== [3/4] Python messages from proto/"
	@$(PY) proto/generate.py
	@touch $@

# The folder is a prerequisite too, because its time changes when a file is deleted.
$(STAMPS)/client: $(ASYNC_CLIENT) $(wildcard $(ASYNC_CLIENT)/*.py) tools/backend/synchronous_client.py | $(STAMPS)/prerequisites
	@$(PY) tools/backend/synchronous_client.py
	@touch $@

# All builds write the extension to the same place. `quick` does not replace an optimised build that is up to date.
$(STAMPS)/quick: $(RUST) Cargo.toml Cargo.lock pyproject.toml $(STAMPS)/model
	@echo "== [4/4] Rust extension: some 200 crates, a few minutes the first time"
	@rm -f $(STAMPS)/checked $(STAMPS)/release
	@$(DEVELOP) --features $(QUICK_FEATURES)
	@touch $@

$(STAMPS)/checked: $(RUST) Cargo.toml Cargo.lock pyproject.toml .cargo/checked.toml $(STAMPS)/model
	@echo "== [4/4] Rust extension, optimised a little and with all assertions"
	@rm -f $(STAMPS)/release
	@$(DEVELOP) --features $(QUICK_FEATURES) $(CHECKED)
	@touch $(STAMPS)/quick $@

$(STAMPS)/release: $(RUST) Cargo.toml Cargo.lock pyproject.toml $(STAMPS)/model
	@echo "== [4/4] Rust extension, optimised: the last crates print nothing for minutes"
	@rm -f $(STAMPS)/checked
	@$(DEVELOP) --release
	@touch $(STAMPS)/quick $@

$(PROFILE): $(RUST) Cargo.lock $(STAMPS)/model $(STAMPS)/load
	@echo "== extension with counters, then a load on it"
	@$(PY) -m tools.pgo $@

$(STAMPS)/load: $(RUST) Cargo.lock $(STAMPS)/requirements
	@echo "== load driver"
	@cargo build --locked --release -p lh_load
	@touch $@

$(STAMPS)/machine: $(RUST) Cargo.lock $(STAMPS)/requirements
	@echo "== the machine by itself"
	@cargo build --locked --release -p lh_machine --example apply_cost
	@touch $@

$(STAMPS)/checker: $(RUST) Cargo.lock $(STAMPS)/requirements
	@echo "== checker of histories"
	@cargo build --locked --profile sim -p lh_sim
	@touch $@

$(WIRE)/stamp: requirements/wire.txt | $(STAMPS)/prerequisites
	@echo "== the published client, in $(WIRE)"
	@test -x $(WIRE)/bin/python || "$$(tools/wire_python.sh)" -m venv $(WIRE)
	@$(WIRE)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r requirements/wire.txt
	@touch $@

# Runs after `build`, because both install into the same environment.
$(STAMPS)/browser: requirements/browser.txt $(STAMPS)/requirements | $(STAMPS)/$(EXTENSION)
	@if tools/chromium.sh >/dev/null; then \
		$(PY) -m pip install --quiet --disable-pip-version-check --no-compile -r requirements/browser.txt && touch $@; fi

# In a new clone, one process compiles the tests and their imports, instead of each test process at the same time.
# The run of the tests reports a module that cannot be imported.
$(STAMPS)/collected: | ready
	-@$(PY) -m pytest $(PYTHON_TESTS) --collect-only >/dev/null
	@touch $@

# Needs Maven and a network. Without them its test is skipped, and the next build tries again.
$(STAMPS)/java: tests/java/pom.xml | $(STAMPS)/prerequisites
	@if command -v javac >/dev/null && command -v mvn >/dev/null; then \
		echo "== the published Java client, in $(VENV)/java"; rm -rf $(VENV)/java; \
		mvn --batch-mode --quiet -Dstyle.color=never --file $< dependency:copy-dependencies -DoutputDirectory="$(CURDIR)/$(VENV)/java" \
			&& touch $@ || echo "Maven could not download it: its test is skipped"; fi

# Without npm, the tests of the dashboard's source are skipped.
$(STAMPS)/web: $(WEB)/package-lock.json | $(STAMPS)/prerequisites
	@if command -v npm >/dev/null; then \
		echo "== the packages of the dashboard's source"; npm ci --prefix $(WEB) --silent --no-audit --no-fund && touch $@; fi

# Without npm, the tests with a real OpenID provider are skipped.
$(STAMPS)/provider: $(PROVIDER)/package-lock.json | $(STAMPS)/prerequisites
	@if command -v npm >/dev/null; then \
		echo "== an OpenID provider for tests"; npm ci --prefix $(PROVIDER) --silent --no-audit --no-fund && touch $@; fi

$(STAMPS)/fuzz: requirements/fuzz.txt $(STAMPS)/requirements
	@$(PY) -m pip install --quiet --disable-pip-version-check -r requirements/fuzz.txt
	@touch $@

$(LOCUST)/stamp: loadtest/requirements.txt | $(STAMPS)/prerequisites
	@echo "== Locust, in $(LOCUST)"
	@test -x $(LOCUST)/bin/python || $(PY) -m venv $(LOCUST)
	@$(LOCUST)/bin/python -m pip install --quiet --disable-pip-version-check -r loadtest/requirements.txt
	@touch $@

$(AUDIT)/stamp: | $(STAMPS)/prerequisites
	@echo "== pip-audit, in $(AUDIT)"
	@test -x $(AUDIT)/bin/python || $(PY) -m venv $(AUDIT)
	@$(AUDIT)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile 'pip-audit>=2.10,<3'
	@touch $@

$(DOCS)/stamp: requirements/docs.txt | $(STAMPS)/prerequisites
	@echo "== Zensical, in $(DOCS)"
	@test -x $(DOCS)/bin/python || $(PY) -m venv --without-pip $(DOCS)
	@$(PY) -m pip --python $(DOCS)/bin/python install --quiet --disable-pip-version-check --no-compile -r requirements/docs.txt
	@touch $@
