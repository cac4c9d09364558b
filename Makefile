# make demo    init, plan and pytest on a simulated cluster, up to a complete and signed acceptance record
# make test    the project's own lint, types and tests
# Both make what they need in .venv first. Everything else: `make help`.

VENV := .venv
BIN := $(VENV)/bin
QUIETLY := --disable-pip-version-check --quiet --quiet
PIP := $(BIN)/python -m pip $(QUIETLY)
# Python compiles the modules that it imports, which are few of those installed.
INSTALL := install --no-compile --require-hashes -r
# One more than there are CPUs, because some tests wait. Each of them has to collect all tests.
TESTERS ?= $(shell expr $$(nproc) + 1)
LABS ?= 6
TESTS := tests
DAEMONS := tests/daemons
# seconds after which a test that hangs fails, and says where
HANGS := --timeout=600
unexport PYTHONDONTWRITEBYTECODE  # hundreds of processes would each compile everything again

PYTEST = $(BIN)/pytest -q -W error -p no:pytest-ansible $(HANGS) -rfEs --cpu-times=reports/cpu/$@.tsv
SIDE_BY_SIDE = -n $(TESTERS) --dist worksteal
# One worker plays a whole file, so its shared runs are played once. The files run in their order, so the shortest tests
# come last, and no worker ends long after the others.
FILE_BY_FILE = -n $(TESTERS) --dist loadfile --no-loadscope-reorder
RETRIED := reports/retried.txt

# Stop and name the Debian package $(2) if the program $(1) is missing.
need = @command -v $(1) >/dev/null || { echo "$(1) is missing. As root, run: apt-get install $(2)" >&2; exit 1; }

.PHONY: help demo demo-quick demo-night test test-slow test-reference test-daemons test-labs test-all demo-programs test-programs
.PHONY: test-seeds test-night test-safeguards test-corpus daemon-packages lint types unit coverage bench proof corpus corpus-results pages lock clean

help:
	@echo "make demo      init, plan and pytest on a simulated cluster, up to a complete record (a minute or two)"
	@echo "make demo-quick  only the six classic tests on one node (half of that)"
	@echo "make demo-night  all suites on a larger site (a few minutes)"
	@echo "make test      lint, types, and the quick tests (TESTERS=$(TESTERS) at the same time)"
	@echo "make proof     kept seeds, histories, planted defects and killed runs, then new seeds, for MINUTES=$(MINUTES); it goes on"
	@echo "               where it last stopped. SEED=N plays one seed, HISTORY=N one history, and TESTS=PATH all of one file or folder"
	@echo "make test-seeds  only the kept seeds, histories and interruptions, each of which has found a bug"
	@echo "make test-all  everything: before a release, as root (a night)"
	@echo "make test-safeguards  remove each safeguard in turn, and show that make test notices it (a few minutes)"
	@echo "make test-slow  whole runs and plans on simulated sites, and the other slow tests (half an hour)"
	@echo "make test-corpus  judge all stored journals again, after a change of the judge (a minute)"
	@echo "make test-reference  the simulator against Proxmox's REST schema in REFERENCE=DIR; see CONTRIBUTING.md"
	@echo "make test-daemons  the tests against real daemons, as root (LABS=$(LABS) laboratories side by side; about ten minutes);"
	@echo "               installs Debian's packages for them; tests that needed a retry are listed in $(RETRIED)"
	@echo "make test-labs  the same for the slow laboratories: Ceph, and guests with multipath and netem (twenty minutes)"
	@echo "make coverage  the tests again, with what they reached"
	@echo "make bench     how long it takes, and how right its figures are (hours); ONLY=PART measures one part"
	@echo "make corpus    play the demo's night, every planted defect and every healthy site again, and store their journals in"
	@echo "               tests/corpus (half an hour); ONLY=NAME plays the defects and sites with that name"
	@echo "make corpus-results  store today's results of these journals, after a correction of the judge"
	@echo "make pages     the generated parts of the manual, from the code"
	@echo "make lock      the lock files anew from pyproject.toml (needs uv)"
	@echo "make clean     without .venv and caches; reports stay"

demo-programs:
	$(call need,ssh-keygen,openssh-client)

test-programs: demo-programs
	$(call need,git,git)
	$(call need,curl,curl)
	$(call need,openssl,openssl)
	$(call need,setsid,util-linux)

demo-night: demo-programs $(VENV)/run.stamp
	$(BIN)/pveha demo --night

demo-quick: demo-programs $(VENV)/run.stamp
	$(BIN)/pveha demo --quick

demo: demo-programs $(VENV)/run.stamp
	$(BIN)/pveha demo

# A test that needs any other program is skipped without it, and the summary says what to install.
# mypy runs beside the tests, mostly while they wait. What it says comes after them.
test: test-programs lint
	@said=$$(mktemp); trap 'rm -f $$said' EXIT; trap 'kill $$mypy; exit 130' INT TERM; \
	nice $(MAKE) --no-print-directory types >$$said 2>&1 & mypy=$$!; \
	$(MAKE) --no-print-directory unit; tests=$$?; \
	wait $$mypy; types=$$?; cat $$said; exit $$((tests + types))

lint: $(VENV)/dev.stamp
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(VENV)/dev.stamp
	$(BIN)/mypy

unit: $(VENV)/dev.stamp
	$(PYTEST) tests $(FILE_BY_FILE) -m "not (slow or reference or daemons or proof or night)"

test-slow: test-programs $(VENV)/dev.stamp
	$(PYTEST) $(TESTS) $(FILE_BY_FILE) -m "slow and not (proof or night)"

# Tests that share a site follow each other, so that few workers set it up. The shortest come last.
KEPT := tests/proof/crash/test_interruptions.py::test_kept_interruption \
	tests/proof/generated/histories/test_histories.py::test_history tests/proof/generated/test_cases.py::test_case

# These never wait, and a further worker would only accept the histories' sites again.
test-seeds: TESTERS = $(shell nproc)
test-seeds: test-programs $(VENV)/dev.stamp
	$(PYTEST) $(KEPT) $(SIDE_BY_SIDE) -m proof

test-corpus: $(VENV)/dev.stamp
	$(PYTEST) tests/corpus $(SIDE_BY_SIDE)

test-safeguards: $(VENV)/dev.stamp
	$(BIN)/python -m tests.proof.safeguards

test-reference: $(VENV)/dev.stamp
	$(PYTEST) tests/contract -m reference --maxfail=5

# It goes on after a failure, so that one night shows them all.
test-all:
	@rm -f $(RETRIED); failed=; \
	for target in test demo demo-quick test-safeguards test-reference test-slow demo-night test-daemons test-labs test-night; do \
	  $(MAKE) --no-print-directory $$target || failed="$$failed $$target"; \
	done; \
	if [ -f $(RETRIED) ]; then cat $(RETRIED); fi; \
	if [ -n "$$failed" ]; then echo "These targets failed:$$failed" >&2; exit 1; fi

# what the tests write on this host: gone at the end, and a killed run's when the next one begins
LAB_FILES := /tmp/pveha-lab-$(shell printf %s "$(CURDIR)" | cksum | cut -d' ' -f1)
IN_LAB = TMPDIR=$(LAB_FILES) $(PYTEST) $(DAEMONS) -m "$(WHICH) and not night" --basetemp=$(LAB_FILES)/t

daemon-packages:
	@python3 tests/daemons/packages.py

test-daemons: WHICH := not lab
test-labs: WHICH := lab
# an emulated node needs half a CPU core
test-labs: LABS = 2
# Real daemons keep real time, and a busy machine doesn't. So the tests that fail get one retry, one by one.
test-daemons test-labs:
	@$(MAKE) --no-print-directory -j2 $(VENV)/dev.stamp daemon-packages
	@rm -rf $(LAB_FILES) && mkdir -m 700 $(LAB_FILES)
	$(IN_LAB) -n $(LABS) --dist loadfile || $(IN_LAB) --lf --retried=$(RETRIED) --cpu-times=; \
	status=$$?; rm -rf $(LAB_FILES); exit $$status

coverage: $(VENV)/dev.stamp
	$(BIN)/coverage run -m pytest tests -q -m "not (proof or night or daemons or reference)"
	$(BIN)/coverage combine --quiet --quiet
	$(BIN)/coverage report --skip-covered --sort=cover

bench: $(VENV)/dev.stamp
	$(BIN)/python benchmarks/figures.py $(if $(ONLY),--only $(ONLY))

PROOF := reports/proof
MINUTES ?= 60
# Only a proof of all tests takes part in the round.
ROUND := $(if $(filter tests,$(TESTS)),--round=reports/proof-round.json)
# The cases of one killed run share a worker. The tests run in their order, so the most important ones come first.
PROVE = PROOF_TABLES=$(CURDIR)/$(PROOF) $(PYTEST) --timeout=0 -rfE -n $(TESTERS) --dist loadgroup --no-loadscope-reorder
THEN_TABLES = status=$$?; $(BIN)/python benchmarks/tables.py $(PROOF); exit $$status

proof: test-programs $(VENV)/dev.stamp
ifdef SEED
	SEEDS=$(SEED) $(PYTEST) tests/proof/generated/test_cases.py -m proof
else ifdef HISTORY
	HISTORY=$(HISTORY) $(PYTEST) tests/proof/generated/histories/test_histories.py::test_history
else
	@rm -rf $(PROOF) && mkdir -p $(PROOF)
	$(PROVE) $(TESTS) -m proof --minutes=$(MINUTES) $(ROUND); $(THEN_TABLES)
endif

test-night: test-programs $(VENV)/dev.stamp
	@rm -rf $(PROOF) && mkdir -p $(PROOF)
	$(PROVE) $(TESTS) -m "proof or night"; $(THEN_TABLES)
	$(BIN)/python benchmarks/figures.py --only truth --seeds 200

PLANTING = $(shell $(BIN)/python -c "from tests.corpus.journals import BY_OWN_TESTS; print(*set(BY_OWN_TESTS.values()))")

corpus: $(VENV)/dev.stamp $(if $(ONLY),,demo-night)
	$(if $(ONLY),,CORPUS=1 $(BIN)/python -m tests.corpus.journals reports/latest)
	CORPUS=1 $(BIN)/pytest tests/proof/mutants/test_planted_defects.py tests/proof/variants/test_variants.py -q -W error $(HANGS) \
	-n $(TESTERS) --dist worksteal -k "(caught_and_named or refuses_is_named or a_suite_is_green)$(if $(ONLY), and $(ONLY))"
	$(if $(ONLY),,CORPUS=1 $(BIN)/pytest $(PLANTING) -q -W error $(HANGS) -n $(TESTERS) --dist worksteal)
	@$(MAKE) --no-print-directory corpus-results

corpus-results: $(VENV)/dev.stamp
	$(BIN)/python -m tests.corpus.journals

# --- the virtual environment ------------------------------------------------------------------------------------
# Made again whenever what it is made from has changed. PYTHON=… names the interpreter.

IS_RECENT := import sys; sys.exit(sys.version_info < (3, 15))
PYTHON ?= $(if $(shell command -v python3.15),python3.15,python3)

define MAKE_VENV
@if ! $(BIN)/python -c '$(IS_RECENT)' 2>/dev/null; then \
  if ! $(PYTHON) -c '$(IS_RECENT)' 2>/dev/null; then \
    echo "Python 3.15 or newer is needed, and $(PYTHON) is $$($(PYTHON) --version 2>&1 | head -1)." >&2; \
    echo "Install it, for example with: uv python install 3.15. Or name one: make $(or $(MAKECMDGOALS),demo) PYTHON=/path/to/python3.15" >&2; \
    exit 1; \
  fi; \
  echo "making $(VENV) with $$($(PYTHON) --version)"; \
  rm -rf $(VENV) && $(PYTHON) -m venv $(VENV) || { rm -rf $(VENV); exit 1; }; \
fi
endef

# pip uses one CPU, so our own files are compiled meanwhile. If that fails, they are compiled when they are imported.
$(VENV)/run.stamp: requirements.lock pyproject.toml
	$(MAKE_VENV)
	@echo "installing requirements.lock"
	@$(BIN)/python -m compileall -qq pytest_pveha & \
	$(PIP) $(INSTALL) requirements.lock; status=$$?; wait; exit $$status
	@$(PIP) install --no-compile --no-deps --no-build-isolation --editable .
	@touch $@

$(VENV)/dev.stamp: requirements-dev.lock $(VENV)/run.stamp
	@echo "installing requirements-dev.lock"
	@$(BIN)/python tests/support/precompile.py & \
	$(PIP) $(INSTALL) requirements-dev.lock; status=$$?; wait; exit $$status
	@touch $@

# --- upkeep -----------------------------------------------------------------------------------------------------

COMPILE := uv pip compile --quiet --no-config --universal --generate-hashes --python-version 3.15 --no-header --no-annotate

pages: $(VENV)/dev.stamp
	$(BIN)/python docs/update_tables.py
	$(BIN)/python docs/update_blocks.py

lock:
	echo 'hatchling>=1.27' | $(COMPILE) --upgrade pyproject.toml - -o requirements.lock >/dev/null
	$(COMPILE) --upgrade --extra dev -c requirements.lock pyproject.toml -o requirements-dev.lock >/dev/null

clean:
	rm -rf $(VENV) .pytest_cache .mypy_cache .ruff_cache .hypothesis .coverage .coverage.* dist
