-- The tables that the follower of docker-compose.yml publishes. A second run keeps your edits.

CREATE EXTENSION IF NOT EXISTS postgis;

DO $$ BEGIN
  IF to_regclass('zones') IS NULL AND to_regclass('stations') IS NULL THEN
    CREATE TABLE zones (id integer PRIMARY KEY, risk integer, geom geometry(Polygon, 4326));
    INSERT INTO zones VALUES (1, 2, ST_MakeEnvelope(6, 46, 7, 47, 4326)), (2, 5, ST_MakeEnvelope(12, 46, 13, 47, 4326));

    CREATE TABLE stations (id integer PRIMARY KEY, level numeric, geom geometry(Point, 4326));
    INSERT INTO stations VALUES (1, 3.25, ST_Point(7.6, 47.6, 4326)), (2, 1.5, ST_Point(16.4, 48.2, 4326));
  END IF;
END $$;
