# The extension's own tests.
.PHONY: regress
regress: programs ## test: run the SQL regression tests against a temporary PostgreSQL and cairnd
	@BUILD=$(abspath $(BUILD)) prove -v t/sql/basics/610_regress.t

.PHONY: migrations
migrations: programs ## test: compare random SQL migrations with native tables (MIGRATIONS=5000, SEED, FAILURES, WITHOUT)
	@BUILD=$(abspath $(BUILD)) MIGRATIONS=$(or $(MIGRATIONS),5000) perl -It/lib t/sql/migrations/695_random_migrations.t

.PHONY: migrations-owned
migrations-owned: programs ## test: the same for owned tables, through dumps, copies, upgrades and crashes (MIGRATIONS=3000)
	@BUILD=$(abspath $(BUILD)) MIGRATIONS=$(or $(MIGRATIONS),3000) perl -It/lib t/sql/migrations/697_owned_migrations.t
