# The two commands: `make demo` and `make test`. Both install what is missing first. CONTRIBUTING.md explains the others:
#   make one TEST=xa::             some tests on real servers; IN=cluster or IN=servers for those of another program
#   make test-eighth               one eighth of the real-server tests that `make test` leaves out, as CI does
#   make test-all                  all flavours and versions, and what is random for longer: before a release
#   make release                   packages, checksums and an SBOM in target/dist; `make test-release` installs them
#   make fuzz FOR=1h               each target for that long
#   make differential FOR=1h       random statements on each pair of flavours; or COUNT=5000 rounds
#   make simulate COUNT=1000       so many seeds of whole deployments
#   make night FOR=8h FROM=900000  both in turn
#   make faults TIMES=5            what each fault costs
#   make bench ONLY="A B" ROUNDS=3 Weft and native replication side by side

FOR ?= 1h
TIMES ?= 5
IN ?= replication
# The oldest that a release runs with, and that Rust builds for.
GLIBC = 2.17

# Hundreds of servers are started and thrown away: in memory, where there are 8 GB for that.
IN_MEMORY = $(shell [ "0$$(findmnt -nbfo AVAIL -O nonoexec /dev/shm 2>/dev/null | tr -d ' ')" -gt 8000000000 ] && echo TMPDIR=/dev/shm)

.PHONY: demo test test-eighth test-all demo-deps test-deps lint unit one short-demo fuzz differential faults simulate night bench release test-release

# Built as for tests: what it shows does not hang on speed, and a release takes several times as long to build.
demo: demo-deps
	@echo "building Weft, which takes some minutes the first time; then the demo runs for half a minute"
	cargo run --locked --bin weft -- demo

test: test-deps lint unit short-demo

test-eighth: test-deps
	$(IN_MEMORY) WEFT_CONSOLE_PICTURES=no ./scripts/test-eighth $(EIGHTH)

# Some hours.
test-all: test-deps lint short-demo
	./scripts/install-debezium
	./scripts/install-applications
	./scripts/install-consumers
	cargo nextest run --workspace --profile all
	./scripts/test-versions
	./scripts/differential 20m
	$(MAKE) simulate COUNT=1000 FROM=1000
	for scene in foreign-keys ddl rules repair feeds archive broker; do $(MAKE) simulate COUNT=200 FROM=1000 SCENE=$$scene || exit; done
	$(MAKE) fuzz FOR=5m
	$(MAKE) test-release

release:
	./scripts/install-deps release
	program="$$(./scripts/build-portable $(GLIBC))" && ./scripts/package "$$program" target/dist $(REVISION)

test-release: release
	./scripts/install-deps test-release
	GLIBC=$(GLIBC) ./scripts/test-release target/dist

# A C compiler for the few crates that build C, and the database server.
demo-deps:
	./scripts/install-deps

# What tests alone need: the test runner, MySQL, a load generator and the judge of metrics.
test-deps:
	./scripts/install-deps test

lint:
	cargo fmt --all --check
	cargo clippy --workspace --all-targets --quiet -- -D warnings
	./scripts/lint-python-js

# Pictures of the console are for people: `make one TEST=console::` takes them.
unit:
	$(IN_MEMORY) WEFT_CONSOLE_PICTURES=no cargo nextest run --workspace

# Builds nothing but the node and that program of tests.
one:
	cargo build --workspace --bin weft --test $(IN)
	$(IN_MEMORY) cargo nextest run --workspace --test $(IN) --ignore-default-filter $(TEST)

fuzz:
	./scripts/install-deps fuzz
	./scripts/fuzz $(FOR)

differential: test-deps
	./scripts/differential $(or $(COUNT),$(FOR))

# Every fault of sites with several nodes, TIMES times each; ends with the table of docs/reference/performance.md, of how long
# changes stood still: the median, and the most.
faults: test-deps
	./scripts/faults $(TIMES)

# Built for speed, with all assertions. A failure says how to repeat its seed. FROM=1000 begins behind those that were
# run before, and SCENE=foreign-keys chooses one scene.
simulate:
	cargo run --quiet --profile simulate -p cluster-tests --no-default-features --bin sim -- --seeds $(or $(FROM),0)..$$(($(or $(FROM),0) + $(or $(COUNT),1000))) \
		$(if $(SCENE),--scene $(SCENE))

night: test-deps
	$(IN_MEMORY) ./scripts/night $(FOR) $(FROM)

# Prints the table of targets, and leaves it in target/bench with the raw figures and a picture. SAFETY is relaxed or
# durable, PERCENT how much of each backlog is written; with WORKERS=2 the best number of them for native replication
# is not looked for, with SHARDS=2 that for Weft.
bench: test-deps
	./scripts/install-debezium
	cargo build --release --quiet --bin weft --bin bench
	target/release/bench $(ONLY) $(if $(FLAVOUR),--flavour $(FLAVOUR)) $(if $(SAFETY),--safety $(SAFETY)) \
		$(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(PERCENT),--percent $(PERCENT)) $(if $(WORKERS),--workers $(WORKERS)) \
		$(if $(SHARDS),--shards $(SHARDS))

# The program as the tests have it: alone it would get other features of its libraries, and they be built once more.
short-demo:
	cargo nextest run --workspace --no-run
	target/debug/weft demo --for 5s
