-- cairn_changes returns a table's changes since a token.
CREATE FOREIGN TABLE fruit (id int OPTIONS (key '1') NOT NULL, name text, price numeric) SERVER cairn OPTIONS (prefix 'changes/fruit/', format 'json');
CREATE FOREIGN TABLE pairs (key text COLLATE "C", value text, version bigint) SERVER cairn OPTIONS (prefix 'changes/');
SELECT kind, data, version, changed_at, token <> '' AS has_token FROM cairn_changes('fruit');
SELECT token FROM cairn_changes('fruit') \gset
SELECT kind, data, token <> '' AS has_token FROM cairn_changes('fruit', :'token');
INSERT INTO fruit VALUES (1, 'apple', 1.5);
UPDATE fruit SET price = 2 WHERE id = 1;
INSERT INTO fruit VALUES (2, 'pear', NULL);
DELETE FROM fruit WHERE id = 1;
INSERT INTO pairs VALUES ('other/a', 'x');
-- Each row's changes come in order. Changes of different rows may come in any order.
SELECT kind, data, version > 0 AS has_version, changed_at > now() - interval '1 hour' AS is_new FROM cairn_changes('fruit', :'token') WHERE data ->> 'id' = '1';
SELECT kind, data FROM cairn_changes('fruit', :'token') WHERE data ->> 'id' IS DISTINCT FROM '1';
-- The changes can be converted to rows of the table.
SELECT row.* FROM cairn_changes('fruit', :'token') c, jsonb_populate_record(NULL::fruit, c.data) AS row WHERE c.kind = 'put' ORDER BY id, price;
-- Only changes below a key prefix.
SELECT kind, data - 'version' AS data FROM cairn_changes('pairs', :'token', prefix => 'other/');
-- Resume after any change. The last row has the token that follows all of them.
SELECT token AS after FROM cairn_changes('fruit', :'token') WHERE kind = 'mark' \gset
SELECT kind, data FROM cairn_changes('fruit', :'after');
INSERT INTO fruit VALUES (3, 'fig', 4);
SELECT kind, data FROM cairn_changes('fruit', :'after', '30s');
-- The wait argument limits how long the call waits.
SELECT token AS after FROM cairn_changes('fruit', :'after') WHERE kind = 'mark' \gset
SELECT clock_timestamp() AS begin \gset
SELECT kind FROM cairn_changes('fruit', :'after', '0.2s');
SELECT clock_timestamp() - :'begin'::timestamptz BETWEEN '0.2s' AND '5s' AS has_waited;
-- The transaction's own writes appear only after COMMIT.
BEGIN;
INSERT INTO fruit VALUES (4, 'plum', 5);
SELECT kind FROM cairn_changes('fruit', :'after');
COMMIT;
SELECT kind, data FROM cairn_changes('fruit', :'after', '30s');
-- Keys that are not rows of the table are omitted.
INSERT INTO pairs VALUES ('fruit/no/row', '{}');
SELECT kind, data FROM cairn_changes('fruit', :'after');
-- Errors.
DO $$
DECLARE
    call text;
    details text;
BEGIN
    FOREACH call IN ARRAY ARRAY['''fruit'', ''no token''', '''fruit'', NULL, ''-1s''', '''pg_class''', 'NULL'] LOOP
        BEGIN
            EXECUTE 'SELECT cairn_changes(' || call || ')';
        EXCEPTION WHEN OTHERS THEN
            GET STACKED DIAGNOSTICS details = PG_EXCEPTION_DETAIL;
            RAISE INFO '%: % % %', call, SQLSTATE, SQLERRM, details;
        END;
    END LOOP;
END $$;
CREATE ROLE changes_reader;
GRANT USAGE ON FOREIGN SERVER cairn TO changes_reader;
SET ROLE changes_reader;
SELECT cairn_changes('fruit');
RESET ROLE;
GRANT SELECT ON fruit TO changes_reader;
SET ROLE changes_reader;
SELECT kind FROM cairn_changes('fruit');
RESET ROLE;
DROP OWNED BY changes_reader;
DROP ROLE changes_reader;
DELETE FROM pairs;
DROP FOREIGN TABLE fruit, pairs;
