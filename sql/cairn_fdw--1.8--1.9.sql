\echo Use "ALTER EXTENSION cairn_fdw UPDATE" to load this file. \quit

-- Version 1.9 belongs to Cairn 0.8.0. The scripts of earlier versions are released and never
-- change, so every new or changed SQL object goes into this file.

-- The planner no longer uses this function. It stays because dumps can have privileges on it.
COMMENT ON FUNCTION cairn_serial_lookup(text, text) IS 'internal: not used';
