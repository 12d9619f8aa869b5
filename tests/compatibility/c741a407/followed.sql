CREATE TABLE zones (id int PRIMARY KEY, name text, geom geometry(Geometry, 4326));
INSERT INTO zones VALUES (1, 'first', ST_SetSRID(ST_MakePoint(1, 1), 4326)), (2, 'first', ST_SetSRID(ST_MakePoint(2, 2), 4326)), (3, 'Zürich', ST_SnapToGrid(ST_Buffer(ST_SetSRID(ST_MakePoint(3, 3), 4326), 0.4, 100), 0.000001)), (4, NULL, ST_SetSRID(ST_MakePoint(50, 50), 4326));
UPDATE zones SET name = 'second' WHERE id = 1;
DELETE FROM zones WHERE id = 2;
INSERT INTO zones VALUES (5, 'new', ST_SetSRID(ST_MakePoint(1, 3), 4326));
