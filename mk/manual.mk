# The manual as a searchable site (mk/manual/build.py). Its search needs a web server, because
# browsers do not let a local file load the index.
.PHONY: manual
manual: ## build: build the manual as a searchable site into build/manual
	@mk/deps.sh manual
	@mk/manual/build.py $(BUILD)/manual
	@echo "to read the manual at http://127.0.0.1:8000, run:"
	@echo "    python3 -m http.server --bind 127.0.0.1 --directory $(BUILD)/manual"
