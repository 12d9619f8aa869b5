SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE EXTENSION IF NOT EXISTS postgis WITH SCHEMA public;
COMMENT ON EXTENSION postgis IS 'PostGIS geometry and geography spatial types and functions';
CREATE FUNCTION public.geoclaim_inspections_edited() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$#variable_conflict use_column
         BEGIN
           IF TG_OP = 'UPDATE' THEN
             PERFORM FROM (SELECT ROW("id", "building", "day")::text FROM old_rows EXCEPT SELECT ROW("id", "building", "day")::text FROM new_rows) AS edited LIMIT 1;
             IF NOT FOUND THEN RETURN NULL; END IF;
           END IF;
           EXECUTE format('INSERT INTO %I.%I VALUES (%L)', TG_TABLE_SCHEMA, 'geoclaim_inspections_pull', '');
           RETURN NULL;
         EXCEPTION WHEN undefined_column OR undefined_table THEN RETURN NULL;
         END$$;
CREATE FUNCTION public.geoclaim_parcels_edited() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$#variable_conflict use_column
         BEGIN
           IF TG_OP = 'UPDATE' THEN
             PERFORM FROM (SELECT ROW("fid", "number", "kind", "area", "geom")::text FROM old_rows EXCEPT SELECT ROW("fid", "number", "kind", "area", "geom")::text FROM new_rows) AS edited LIMIT 1;
             IF NOT FOUND THEN RETURN NULL; END IF;
           END IF;
           EXECUTE format('INSERT INTO %I.%I VALUES (%L)', TG_TABLE_SCHEMA, 'geoclaim_parcels_pull', '');
           RETURN NULL;
         EXCEPTION WHEN undefined_column OR undefined_table THEN RETURN NULL;
         END$$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.geoclaim_hydrants_aside (
    entry bigint NOT NULL,
    name text NOT NULL,
    value text,
    origin text,
    id text,
    digest text,
    likeness text,
    compared text
);
COMMENT ON TABLE public.geoclaim_hydrants_aside IS '[["note","text","text"]]';
CREATE TABLE public.geoclaim_inspections_pull (
    status text NOT NULL
);
ALTER TABLE ONLY public.geoclaim_inspections_pull REPLICA IDENTITY FULL;
CREATE TABLE public.geoclaim_inspections_rows (
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL
);
CREATE TABLE public.geoclaim_parcels_aside (
    entry bigint NOT NULL,
    name text NOT NULL,
    value text,
    origin text,
    id text,
    digest text,
    likeness text,
    compared text
);
CREATE TABLE public.geoclaim_parcels_pull (
    status text NOT NULL
);
ALTER TABLE ONLY public.geoclaim_parcels_pull REPLICA IDENTITY FULL;
CREATE TABLE public.geoclaim_parcels_rows (
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL
);
CREATE TABLE public.inspections (
    id bigint NOT NULL,
    building bigint,
    day date
);
COMMENT ON TABLE public.inspections IS 'Release 2 of town, 2027-01-10.';
CREATE TABLE public.parcels (
    fid bigint NOT NULL,
    number text,
    kind integer,
    area double precision,
    geom public.geometry(Polygon,25832),
    note text
);
COMMENT ON TABLE public.parcels IS 'Release 2 of town, 2027-01-10.';
INSERT INTO public.geoclaim_hydrants_aside VALUES (0, '', '{"layer":"hydrants","topic":"town","columns":[{"name":"note","place":"17464/4","samples":[]}]}', NULL, NULL, NULL, NULL, NULL);
INSERT INTO public.geoclaim_hydrants_aside VALUES (1, 'note', 'Note 1', '["01a2fe05-7e65-7025-bf8c-23c932eef1a7",null,"member","fid"]', '1', '1000558938120183788', '[1270187748211778183,7054195267590889966,null]', '[]');
INSERT INTO public.geoclaim_hydrants_aside VALUES (2, 'note', 'Note 6', '["01a2fe05-7e65-7025-bf8c-23c932eef1a7",null,"member","fid"]', '6', '1822651487728371096', '[1741085082867460325,13230505307131261175,null]', '[]');
INSERT INTO public.geoclaim_hydrants_aside VALUES (3, 'note', 'Note 11', '["01a2fe05-7e65-7025-bf8c-23c932eef1a7",null,"member","fid"]', '11', '-90566149109634539', '[13741903431951477070,1079166877621037237,null]', '[]');
INSERT INTO public.geoclaim_hydrants_aside VALUES (4, 'note', 'Note 12', '["01a2fe05-7e65-7025-bf8c-23c932eef1a7",null,"member","fid"]', '12', '1927377715896878484', '[5430636278666263385,16920056502930064235,null]', '[]');
INSERT INTO public.geoclaim_inspections_pull VALUES ('{"layer":"inspections","note":"{\"format\":1,\"store\":\"/proc/self/cwd/site\",\"topic\":\"town\",\"dataset\":\"01a2fe05-7e65-7025-bf8c-23c932eef1a7\",\"number\":2,\"release\":\"ba170495abde17f32ba0848dddc123ba5ca07acf103142dfc6354bbbcb314543\",\"time\":\"2027-01-10T05:15:05.345Z\",\"id_rule\":\"member\",\"absent\":{\"hydrants\":{\"layer\":\"hydrants\",\"choice\":{\"filter\":null,\"columns\":null,\"epsg\":null}}},\"is_pinned\":false,\"table\":\"inspections\",\"version\":\"fd4965f03ecf71a004c0d0c2b6149b11e9dab4c3ff17925b2539a6f2240b155e\",\"layers\":\"*\",\"layer_count\":2,\"areas\":null,\"is_clipping\":false,\"filter\":null,\"columns\":null,\"epsg\":null}","shape":{"columns":[{"name":"building","type":"int64"},{"name":"day","type":"date"}],"key":{"whole":"id"},"geometry_type":null,"heights":"none","epsg":4326,"binary":"base64","lacks_geometry":true},"identity":"17497/17497 17487/17487"}');
INSERT INTO public.geoclaim_inspections_rows VALUES ('3', 4590531008690771478);
INSERT INTO public.geoclaim_inspections_rows VALUES ('9', 7452112155129092684);
INSERT INTO public.geoclaim_inspections_rows VALUES ('1', -6006721165346257433);
INSERT INTO public.geoclaim_inspections_rows VALUES ('2', -3569786136649847908);
INSERT INTO public.geoclaim_inspections_rows VALUES ('10', 276991879200063052);
INSERT INTO public.geoclaim_parcels_aside VALUES (1, 'note', 'Note 9', '["01a2fe05-7e65-7025-bf8c-23c932eef1a7",null,"member","fid"]', '9', '7878490277700254617', '[4978214609493394580,11140302003453471487,12284656679749474709]', '[]');
INSERT INTO public.geoclaim_parcels_aside VALUES (0, '', '{"layer":"parcels","topic":"town","columns":[{"name":"note","place":"17441/7","samples":[]}]}', NULL, NULL, NULL, NULL, NULL);
INSERT INTO public.geoclaim_parcels_pull VALUES ('{"layer":"parcels","note":"{\"format\":1,\"store\":\"/proc/self/cwd/site\",\"topic\":\"town\",\"dataset\":\"01a2fe05-7e65-7025-bf8c-23c932eef1a7\",\"number\":2,\"release\":\"ba170495abde17f32ba0848dddc123ba5ca07acf103142dfc6354bbbcb314543\",\"time\":\"2027-01-10T05:15:05.345Z\",\"id_rule\":\"member\",\"absent\":{\"hydrants\":{\"layer\":\"hydrants\",\"choice\":{\"filter\":null,\"columns\":null,\"epsg\":null}}},\"is_pinned\":false,\"table\":\"parcels\",\"version\":\"92100c40c7f07973862cf34b5ddfec3e43868e1c810e6607b6c147521972224e\",\"layers\":\"*\",\"layer_count\":2,\"areas\":null,\"is_clipping\":false,\"filter\":null,\"columns\":null,\"epsg\":null}","shape":{"columns":[{"name":"number","type":"text"},{"name":"kind","type":"int32"},{"name":"area","type":"float64"}],"key":{"whole":"fid"},"geometry_type":"Polygon","heights":"none","epsg":25832,"binary":"base64"},"identity":"17451/17451 17441/17441"}');
INSERT INTO public.geoclaim_parcels_rows VALUES ('1', -162989280121004040);
INSERT INTO public.geoclaim_parcels_rows VALUES ('2', 8540592832503388197);
INSERT INTO public.geoclaim_parcels_rows VALUES ('3', -4884200061494164712);
INSERT INTO public.geoclaim_parcels_rows VALUES ('4', -645746616867337550);
INSERT INTO public.geoclaim_parcels_rows VALUES ('5', -4998730481215052240);
INSERT INTO public.geoclaim_parcels_rows VALUES ('6', 5523805067533704777);
INSERT INTO public.geoclaim_parcels_rows VALUES ('7', 202429991814092767);
INSERT INTO public.geoclaim_parcels_rows VALUES ('8', -817182800784036238);
INSERT INTO public.geoclaim_parcels_rows VALUES ('10', 2400237217951892047);
INSERT INTO public.geoclaim_parcels_rows VALUES ('11', -7213594358133392720);
INSERT INTO public.geoclaim_parcels_rows VALUES ('12', -3229437738601489113);
INSERT INTO public.geoclaim_parcels_rows VALUES ('13', 374250477291553964);
INSERT INTO public.inspections VALUES (1, 1, '2026-01-01');
INSERT INTO public.inspections VALUES (2, 2, '2026-01-02');
INSERT INTO public.inspections VALUES (3, 3, '2026-01-03');
INSERT INTO public.inspections VALUES (9, 9, '2026-01-09');
INSERT INTO public.inspections VALUES (10, 10, '2026-01-10');
INSERT INTO public.parcels VALUES (1, 'P-1', 2, 1.5, '0103000020E864000001000000050000000000000010861E4100000000282255410000000010861E4100000000412255410000000080841E4100000000412255410000000080841E4100000000282255410000000010861E410000000028225541', 'Note 1');
INSERT INTO public.parcels VALUES (2, 'P-2', 3, 2.5, '0103000020E8640000010000000500000000000000F0871E41000000002822554100000000F0871E4100000000412255410000000060861E4100000000412255410000000060861E41000000002822554100000000F0871E410000000028225541', 'Note 2');
INSERT INTO public.parcels VALUES (3, 'P-3', 4, 3.5, '0103000020E8640000010000000500000000000000D0891E41000000002822554100000000D0891E4100000000412255410000000040881E4100000000412255410000000040881E41000000002822554100000000D0891E410000000028225541', 'Note 3');
INSERT INTO public.parcels VALUES (4, 'P-4', 1, 4.5, '0103000020E8640000010000000500000000000000B08B1E41000000002822554100000000B08B1E41000000004122554100000000208A1E41000000004122554100000000208A1E41000000002822554100000000B08B1E410000000028225541', 'Note 4');
INSERT INTO public.parcels VALUES (5, 'P-5', 3, 5.5, '0103000020E864000001000000050000000000000010861E4100000000462255410000000010861E41000000005F2255410000000080841E41000000005F2255410000000080841E4100000000462255410000000010861E410000000046225541', 'Note 5');
INSERT INTO public.parcels VALUES (6, 'P-6', 4, 6.5, '0103000020E8640000010000000500000000000000F0871E41000000004622554100000000F0871E41000000005F2255410000000060861E41000000005F2255410000000060861E41000000004622554100000000F0871E410000000046225541', 'Note 6');
INSERT INTO public.parcels VALUES (7, 'P-7', 1, 7.5, '0103000020E8640000010000000500000000000000D0891E41000000004622554100000000D0891E41000000005F2255410000000040881E41000000005F2255410000000040881E41000000004622554100000000D0891E410000000046225541', 'Note 7');
INSERT INTO public.parcels VALUES (8, 'P-8', 2, 8.5, '0103000020E8640000010000000500000000000000B08B1E41000000004622554100000000B08B1E41000000005F22554100000000208A1E41000000005F22554100000000208A1E41000000004622554100000000B08B1E410000000046225541', 'Note 8');
INSERT INTO public.parcels VALUES (10, 'P-10', 1, 10.5, '0103000020E8640000010000000500000000000000F0871E41000000006422554100000000F0871E41000000007D2255410000000060861E41000000007D2255410000000060861E41000000006422554100000000F0871E410000000064225541', 'Note 10');
INSERT INTO public.parcels VALUES (11, 'P-11', 2, 11.5, '0103000020E8640000010000000500000000000000D0891E41000000006422554100000000D0891E41000000007D2255410000000040881E41000000007D2255410000000040881E41000000006422554100000000D0891E410000000064225541', 'Note 11');
INSERT INTO public.parcels VALUES (12, 'P-12', 3, 12.5, '0103000020E8640000010000000500000000000000B08B1E41000000006422554100000000B08B1E41000000007D22554100000000208A1E41000000007D22554100000000208A1E41000000006422554100000000B08B1E410000000064225541', 'Note 12');
INSERT INTO public.parcels VALUES (13, 'P-13', 1, 13.5, '0103000020E864000001000000050000000000000010861E4100000000822255410000000010861E41000000009B2255410000000080841E41000000009B2255410000000080841E4100000000822255410000000010861E410000000082225541', NULL);
ALTER TABLE ONLY public.geoclaim_hydrants_aside
    ADD CONSTRAINT geoclaim_hydrants_aside_pkey PRIMARY KEY (entry, name);
ALTER TABLE ONLY public.geoclaim_inspections_rows
    ADD CONSTRAINT geoclaim_inspections_rows_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.geoclaim_parcels_aside
    ADD CONSTRAINT geoclaim_parcels_aside_pkey PRIMARY KEY (entry, name);
ALTER TABLE ONLY public.geoclaim_parcels_rows
    ADD CONSTRAINT geoclaim_parcels_rows_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.inspections
    ADD CONSTRAINT inspections_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.parcels
    ADD CONSTRAINT parcels_pkey PRIMARY KEY (fid);
CREATE INDEX parcels_geom_idx ON public.parcels USING gist (geom);
CREATE TRIGGER geoclaim_cells AFTER UPDATE ON public.inspections REFERENCING OLD TABLE AS old_rows NEW TABLE AS new_rows FOR EACH STATEMENT WHEN ((current_setting('geoclaim.pull'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION public.geoclaim_inspections_edited();
CREATE TRIGGER geoclaim_cells AFTER UPDATE ON public.parcels REFERENCING OLD TABLE AS old_rows NEW TABLE AS new_rows FOR EACH STATEMENT WHEN ((current_setting('geoclaim.pull'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION public.geoclaim_parcels_edited();
CREATE TRIGGER geoclaim_rows AFTER INSERT OR DELETE OR TRUNCATE ON public.inspections FOR EACH STATEMENT WHEN ((current_setting('geoclaim.pull'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION public.geoclaim_inspections_edited();
CREATE TRIGGER geoclaim_rows AFTER INSERT OR DELETE OR TRUNCATE ON public.parcels FOR EACH STATEMENT WHEN ((current_setting('geoclaim.pull'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION public.geoclaim_parcels_edited();
