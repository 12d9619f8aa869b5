CREATE TABLE zones (id integer PRIMARY KEY, name text, risk smallint, price numeric(9,2), is_open boolean,
  surveyed date, seen timestamptz, token uuid, uses text[], owner jsonb, closed date, geom geometry(Geometry, 4326));
INSERT INTO zones (id, name, geom) VALUES (1, 'first', ST_SetSRID(ST_MakePoint(1, 1), 4326)), (2, 'first', ST_SetSRID(ST_MakePoint(2, 2), 4326)),
  (3, 'Zürich', ST_SnapToGrid(ST_Buffer(ST_SetSRID(ST_MakePoint(3, 3), 4326), 0.4, 100), 0.000001)), (4, NULL, ST_SetSRID(ST_MakePoint(50, 50), 4326)), (5, 'first', ST_SetSRID(ST_MakePoint(1, 3), 4326));
UPDATE zones SET risk = id, price = id + 0.25, is_open = id > 1, surveyed = date '2024-05-01' + id,
  seen = '2024-05-06 07:08:09.123Z', token = md5(id::text)::uuid, uses = '{farm,wood}', owner = '{"shares": [1, 2]}'
  WHERE id <> 5;
CREATE TABLE stations (id integer PRIMARY KEY, name text, keeper text, geom geometry(Point, 4326));
INSERT INTO stations VALUES (1, 'Weir', 'Keeper Annika', ST_SetSRID(ST_MakePoint(1, 1), 4326)), (2, 'Bridge', 'Keeper Benno', ST_SetSRID(ST_MakePoint(2, 1), 4326)),
  (3, 'Mill', 'Keeper Carla', ST_SetSRID(ST_MakePoint(3, 1), 4326)), (4, 'Ford', 'Keeper Dario', ST_SetSRID(ST_MakePoint(3, 2), 4326));
UPDATE zones SET name = 'second' WHERE id = 1;
UPDATE zones SET risk = 9 WHERE id = 5;
DELETE FROM zones WHERE id = 2;
DELETE FROM stations WHERE id > 1;
