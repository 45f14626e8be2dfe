# The extension's own tests.
.PHONY: regress
regress: programs ## test: run the SQL regression tests against a temporary PostgreSQL and cairnd
	@BUILD=$(abspath $(BUILD)) prove -v t/sql/610_regress.t
