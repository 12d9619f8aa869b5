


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


SET default_tablespace = '';

SET default_table_access_method = heap;


CREATE TABLE public.buildings (
    fid bigint NOT NULL,
    parcel text,
    floors integer,
    geom public.geometry(Polygon,25832)
);



COMMENT ON TABLE public.buildings IS 'Buildings of the town

Outlines at the ground.

Licence: CC BY 4.0
Attribution: © Town of Müllheim & partners

Release 1 of town, 2026-12-30.';



COMMENT ON COLUMN public.buildings.floors IS 'Without cellars';



CREATE TABLE public.geoclaim_buildings_pull (
    status text NOT NULL
);

ALTER TABLE ONLY public.geoclaim_buildings_pull REPLICA IDENTITY FULL;



CREATE TABLE public.geoclaim_buildings_rows (
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL
);



CREATE TABLE public.geoclaim_inspections_pull (
    status text NOT NULL
);

ALTER TABLE ONLY public.geoclaim_inspections_pull REPLICA IDENTITY FULL;



CREATE TABLE public.geoclaim_inspections_rows (
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL
);



CREATE TABLE public.geoclaim_north_buildings_pull (
    status text NOT NULL
);

ALTER TABLE ONLY public.geoclaim_north_buildings_pull REPLICA IDENTITY FULL;



CREATE TABLE public.geoclaim_north_buildings_rows (
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL
);



CREATE TABLE public.geoclaim_north_uses_pull (
    status text NOT NULL
);

ALTER TABLE ONLY public.geoclaim_north_uses_pull REPLICA IDENTITY FULL;



CREATE TABLE public.geoclaim_north_uses_rows (
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL
);



CREATE TABLE public.geoclaim_parcels_pull (
    status text NOT NULL
);

ALTER TABLE ONLY public.geoclaim_parcels_pull REPLICA IDENTITY FULL;



CREATE TABLE public.geoclaim_parcels_rows (
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL
);



CREATE TABLE public.geoclaim_uses_pull (
    status text NOT NULL
);

ALTER TABLE ONLY public.geoclaim_uses_pull REPLICA IDENTITY FULL;



CREATE TABLE public.geoclaim_uses_rows (
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL
);



CREATE TABLE public.inspections (
    id bigint NOT NULL,
    building bigint,
    day date,
    result text
);



COMMENT ON TABLE public.inspections IS 'Visits of the fire brigade.

Licence: CC BY 4.0
Attribution: © Town of Müllheim & partners

Release 1 of town, 2026-12-30.';



CREATE TABLE public.layer_styles (
    id integer NOT NULL,
    f_table_catalog character varying,
    f_table_schema character varying,
    f_table_name character varying,
    f_geometry_column character varying,
    stylename text,
    styleqml xml,
    stylesld xml,
    useasdefault boolean,
    description text,
    owner character varying(63) DEFAULT CURRENT_USER,
    ui xml,
    update_time timestamp without time zone DEFAULT CURRENT_TIMESTAMP,
    type character varying
);



CREATE SEQUENCE public.layer_styles_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;



ALTER SEQUENCE public.layer_styles_id_seq OWNED BY public.layer_styles.id;



CREATE TABLE public.north_buildings (
    fid bigint NOT NULL,
    floors integer,
    the_geom public.geometry(Polygon,25832),
    note text
);



COMMENT ON TABLE public.north_buildings IS 'Buildings of the town

Outlines at the ground.

Licence: CC BY 4.0
Attribution: © Town of Müllheim & partners

Release 1 of town, 2026-12-30.';



COMMENT ON COLUMN public.north_buildings.floors IS 'Without cellars';



CREATE TABLE public.north_uses (
    code bigint NOT NULL,
    label character varying(40)
);



COMMENT ON TABLE public.north_uses IS 'Licence: CC BY 4.0
Attribution: © Town of Müllheim & partners

Release 1 of town, 2026-12-30.';



CREATE TABLE public.parcels (
    fid bigint NOT NULL,
    number text,
    kind integer,
    area double precision,
    geom public.geometry(Polygon,25832)
);



COMMENT ON TABLE public.parcels IS 'Parcels of the town

Boundaries as surveyed.

Licence: CC BY 4.0
Attribution: © Town of Müllheim & partners

Release 1 of town, 2026-12-30.';



COMMENT ON COLUMN public.parcels.area IS 'In ares, from the deed';



CREATE TABLE public.uses (
    code bigint NOT NULL,
    label text
);



COMMENT ON TABLE public.uses IS 'Licence: CC BY 4.0
Attribution: © Town of Müllheim & partners

Release 1 of town, 2026-12-30.';



ALTER TABLE ONLY public.layer_styles ALTER COLUMN id SET DEFAULT nextval('public.layer_styles_id_seq'::regclass);



INSERT INTO public.buildings VALUES (1, 'P-1', 2, '0103000020E864000001000000050000000000000070851E41000000002D2255410000000070851E41000000803422554100000000D0841E41000000803422554100000000D0841E41000000002D2255410000000070851E41000000002D225541');
INSERT INTO public.buildings VALUES (2, 'P-2', 3, '0103000020E864000001000000050000000000000050871E41000000002D2255410000000050871E41000000803422554100000000B0861E41000000803422554100000000B0861E41000000002D2255410000000050871E41000000002D225541');
INSERT INTO public.buildings VALUES (3, 'P-3', 4, '0103000020E864000001000000050000000000000030891E41000000002D2255410000000030891E4100000080342255410000000090881E4100000080342255410000000090881E41000000002D2255410000000030891E41000000002D225541');
INSERT INTO public.buildings VALUES (4, 'P-4', 5, '0103000020E8640000010000000500000000000000108B1E41000000002D22554100000000108B1E41000000803422554100000000708A1E41000000803422554100000000708A1E41000000002D22554100000000108B1E41000000002D225541');
INSERT INTO public.buildings VALUES (5, 'P-5', 1, '0103000020E864000001000000050000000000000070851E41000000004B2255410000000070851E41000000805222554100000000D0841E41000000805222554100000000D0841E41000000004B2255410000000070851E41000000004B225541');
INSERT INTO public.buildings VALUES (6, 'P-6', 2, '0103000020E864000001000000050000000000000050871E41000000004B2255410000000050871E41000000805222554100000000B0861E41000000805222554100000000B0861E41000000004B2255410000000050871E41000000004B225541');
INSERT INTO public.buildings VALUES (7, 'P-7', 3, '0103000020E864000001000000050000000000000030891E41000000004B2255410000000030891E4100000080522255410000000090881E4100000080522255410000000090881E41000000004B2255410000000030891E41000000004B225541');
INSERT INTO public.buildings VALUES (8, 'P-8', 4, '0103000020E8640000010000000500000000000000108B1E41000000004B22554100000000108B1E41000000805222554100000000708A1E41000000805222554100000000708A1E41000000004B22554100000000108B1E41000000004B225541');
INSERT INTO public.buildings VALUES (9, 'P-9', 5, '0103000020E864000001000000050000000000000070851E4100000000692255410000000070851E41000000807022554100000000D0841E41000000807022554100000000D0841E4100000000692255410000000070851E410000000069225541');
INSERT INTO public.buildings VALUES (10, 'P-10', 1, '0103000020E864000001000000050000000000000050871E4100000000692255410000000050871E41000000807022554100000000B0861E41000000807022554100000000B0861E4100000000692255410000000050871E410000000069225541');
INSERT INTO public.buildings VALUES (11, 'P-11', 2, '0103000020E864000001000000050000000000000030891E4100000000692255410000000030891E4100000080702255410000000090881E4100000080702255410000000090881E4100000000692255410000000030891E410000000069225541');
INSERT INTO public.buildings VALUES (12, 'P-12', 3, '0103000020E8640000010000000500000000000000108B1E41000000006922554100000000108B1E41000000807022554100000000708A1E41000000807022554100000000708A1E41000000006922554100000000108B1E410000000069225541');



INSERT INTO public.geoclaim_buildings_pull VALUES ('{"layer":"buildings","note":"{\"format\":1,\"store\":\"/proc/self/cwd/site\",\"topic\":\"town\",\"dataset\":\"01a2c4eb-c891-7600-a48f-4772f5042487\",\"number\":1,\"release\":\"6a390ad298b2abc2211926b0a5dc4c96ef086acfc0d89788ededd92264352fa8\",\"id_rule\":\"member\",\"is_pinned\":false,\"table\":\"buildings\",\"version\":\"71c7b2d44e83a56b9e5663e48a401880ff69baa2608e139e77a5a0ff1d32b79d\",\"description\":\"6e088e030224dff9f9eee828144f8d72662b179257e9895cda5ea250ab7af8d6\",\"layers\":\"*\",\"layer_count\":4,\"areas\":null,\"is_clipping\":false,\"filter\":null,\"columns\":null,\"epsg\":null}","shape":{"columns":[{"name":"parcel","type":"text"},{"name":"floors","type":"int32"}],"key":{"whole":"fid"},"geometry_type":"Polygon","heights":"none","epsg":25832,"binary":"base64"},"identity":"17461/17461 17471/17471","described":{"comment ":"d7769075807da13c","comment-on floors":"aad63e7311e3908a"}}');



INSERT INTO public.geoclaim_buildings_rows VALUES ('1', -6151068640931706977);
INSERT INTO public.geoclaim_buildings_rows VALUES ('2', 4644199221538796843);
INSERT INTO public.geoclaim_buildings_rows VALUES ('3', -5868557313869014751);
INSERT INTO public.geoclaim_buildings_rows VALUES ('4', -6938466018116247152);
INSERT INTO public.geoclaim_buildings_rows VALUES ('5', -1131548617846450735);
INSERT INTO public.geoclaim_buildings_rows VALUES ('6', 2275310861836422143);
INSERT INTO public.geoclaim_buildings_rows VALUES ('7', -4407104420014325622);
INSERT INTO public.geoclaim_buildings_rows VALUES ('8', -8595207858411037954);
INSERT INTO public.geoclaim_buildings_rows VALUES ('9', 3278546451649110708);
INSERT INTO public.geoclaim_buildings_rows VALUES ('10', 8274889490368846322);
INSERT INTO public.geoclaim_buildings_rows VALUES ('11', 3807795619780844127);
INSERT INTO public.geoclaim_buildings_rows VALUES ('12', -6613499094152986176);



INSERT INTO public.geoclaim_inspections_pull VALUES ('{"layer":"inspections","note":"{\"format\":1,\"store\":\"/proc/self/cwd/site\",\"topic\":\"town\",\"dataset\":\"01a2c4eb-c891-7600-a48f-4772f5042487\",\"number\":1,\"release\":\"6a390ad298b2abc2211926b0a5dc4c96ef086acfc0d89788ededd92264352fa8\",\"id_rule\":\"member\",\"is_pinned\":false,\"table\":\"inspections\",\"version\":\"02ebba0d8511af971c8b103c6e478873489d65f18a8c0f04a7e53c2db14c3fb0\",\"description\":\"10c30d71c8b5989071bfe4b5d522cfebba52a630d130e21f4c1228e46f7287c5\",\"layers\":\"*\",\"layer_count\":4,\"areas\":null,\"is_clipping\":false,\"filter\":null,\"columns\":null,\"epsg\":null}","shape":{"columns":[{"name":"building","type":"int64"},{"name":"day","type":"date"},{"name":"result","type":"text"}],"key":{"whole":"id"},"geometry_type":null,"heights":"none","epsg":4326,"binary":"base64","lacks_geometry":true},"identity":"17510/17510 17500/17500","described":{"comment ":"5b85f0c7b03cc903"}}');



INSERT INTO public.geoclaim_inspections_rows VALUES ('1', -3279812075910942726);
INSERT INTO public.geoclaim_inspections_rows VALUES ('2', -3625891376004325917);
INSERT INTO public.geoclaim_inspections_rows VALUES ('3', 4590531008690771478);
INSERT INTO public.geoclaim_inspections_rows VALUES ('9', 7452112155129092684);
INSERT INTO public.geoclaim_inspections_rows VALUES ('10', 6253982760849646839);



INSERT INTO public.geoclaim_north_buildings_pull VALUES ('{"layer":"north_buildings","note":"{\"format\":1,\"store\":\"/proc/self/cwd/site\",\"topic\":\"town\",\"dataset\":\"01a2c4eb-c891-7600-a48f-4772f5042487\",\"number\":1,\"release\":\"6a390ad298b2abc2211926b0a5dc4c96ef086acfc0d89788ededd92264352fa8\",\"id_rule\":\"member\",\"is_pinned\":false,\"table\":\"buildings\",\"version\":\"71c7b2d44e83a56b9e5663e48a401880ff69baa2608e139e77a5a0ff1d32b79d\",\"description\":\"6e088e030224dff9f9eee828144f8d72662b179257e9895cda5ea250ab7af8d6\",\"layers\":\"north_*\",\"layer_count\":2,\"tables\":[\"buildings\",\"uses\"],\"is_like_source\":true,\"areas\":[[\"aoi\",[[[[8.99,50.0144],[9.1,50.0144],[9.1,50.1],[8.99,50.1],[8.99,50.0144]]]]]],\"is_clipping\":false,\"filter_types\":-3237700524279787655,\"filter\":\"floors > 1\",\"columns\":[\"floors\"],\"epsg\":null}","shape":{"columns":[{"name":"floors","type":"int32"}],"key":{"whole":"fid"},"geometry_type":"Polygon","heights":"none","epsg":25832,"binary":"base64","geometry_name":"the_geom"},"identity":"17529/17529 17519/17519","described":{"comment ":"d7769075807da13c","comment-on floors":"aad63e7311e3908a"}}');



INSERT INTO public.geoclaim_north_buildings_rows VALUES ('9', 3278546451649110708);
INSERT INTO public.geoclaim_north_buildings_rows VALUES ('11', 3807795619780844127);
INSERT INTO public.geoclaim_north_buildings_rows VALUES ('12', -6613499094152986176);



INSERT INTO public.geoclaim_north_uses_pull VALUES ('{"layer":"north_uses","note":"{\"format\":1,\"store\":\"/proc/self/cwd/site\",\"topic\":\"town\",\"dataset\":\"01a2c4eb-c891-7600-a48f-4772f5042487\",\"number\":1,\"release\":\"6a390ad298b2abc2211926b0a5dc4c96ef086acfc0d89788ededd92264352fa8\",\"id_rule\":\"member\",\"is_pinned\":false,\"table\":\"uses\",\"version\":\"4ef346771cf1424b318ed95d0eb89cb02fd803165e1c65c7996eb799f2395d26\",\"description\":\"ca1c0f18dda76d2e3094b7ca9b6450a0ee651eeb3e1dbd4c6d881ccf1377c8d5\",\"layers\":\"north_*\",\"layer_count\":2,\"tables\":[\"buildings\",\"uses\"],\"is_like_source\":true,\"areas\":[[\"aoi\",[[[[8.99,50.0144],[9.1,50.0144],[9.1,50.1],[8.99,50.1],[8.99,50.0144]]]]]],\"is_clipping\":false,\"filter\":null,\"columns\":null,\"epsg\":null}","shape":{"columns":[{"name":"label","type":"text"}],"key":{"whole":"code"},"geometry_type":null,"heights":"none","epsg":4326,"binary":"base64","lacks_geometry":true,"widths":{"label":40}},"identity":"17547/17547 17539/17539","described":{"comment ":"0cda764aeac5c60e"}}');



INSERT INTO public.geoclaim_north_uses_rows VALUES ('1', 1633303071015096777);
INSERT INTO public.geoclaim_north_uses_rows VALUES ('2', -1261685494833963804);
INSERT INTO public.geoclaim_north_uses_rows VALUES ('3', 6962976106139654448);
INSERT INTO public.geoclaim_north_uses_rows VALUES ('4', 8324381085804597967);



INSERT INTO public.geoclaim_parcels_pull VALUES ('{"layer":"parcels","note":"{\"format\":1,\"store\":\"/proc/self/cwd/site\",\"topic\":\"town\",\"dataset\":\"01a2c4eb-c891-7600-a48f-4772f5042487\",\"number\":1,\"release\":\"6a390ad298b2abc2211926b0a5dc4c96ef086acfc0d89788ededd92264352fa8\",\"id_rule\":\"member\",\"is_pinned\":false,\"table\":\"parcels\",\"version\":\"2fa898d426e7f7a54f5028f6c07f5f080a2c388624a7cf052183612a523f2b1d\",\"description\":\"fcb3073d3c0d8e1559de5d6422f2e0bfaf94c891b167bf23422c245eabd9ca6e\",\"layers\":\"*\",\"layer_count\":4,\"areas\":null,\"is_clipping\":false,\"filter\":null,\"columns\":null,\"epsg\":null}","shape":{"columns":[{"name":"number","type":"text"},{"name":"kind","type":"int32"},{"name":"area","type":"float64"}],"key":{"whole":"fid"},"geometry_type":"Polygon","heights":"none","epsg":25832,"binary":"base64"},"identity":"17439/17439 17429/17429","described":{"comment ":"4d422101f30830e0","comment-on area":"6e4c4a84e1ea6eb1","default By use":"","style By use":"4f37ad688573d103"}}');



INSERT INTO public.geoclaim_parcels_rows VALUES ('1', -162989280121004040);
INSERT INTO public.geoclaim_parcels_rows VALUES ('2', 8540592832503388197);
INSERT INTO public.geoclaim_parcels_rows VALUES ('3', -4884200061494164712);
INSERT INTO public.geoclaim_parcels_rows VALUES ('4', -645746616867337550);
INSERT INTO public.geoclaim_parcels_rows VALUES ('5', -4998730481215052240);
INSERT INTO public.geoclaim_parcels_rows VALUES ('6', 5523805067533704777);
INSERT INTO public.geoclaim_parcels_rows VALUES ('7', 202429991814092767);
INSERT INTO public.geoclaim_parcels_rows VALUES ('8', -817182800784036238);
INSERT INTO public.geoclaim_parcels_rows VALUES ('9', -2475044513738269365);
INSERT INTO public.geoclaim_parcels_rows VALUES ('10', 2400237217951892047);
INSERT INTO public.geoclaim_parcels_rows VALUES ('11', -7213594358133392720);
INSERT INTO public.geoclaim_parcels_rows VALUES ('12', -3229437738601489113);



INSERT INTO public.geoclaim_uses_pull VALUES ('{"layer":"uses","note":"{\"format\":1,\"store\":\"/proc/self/cwd/site\",\"topic\":\"town\",\"dataset\":\"01a2c4eb-c891-7600-a48f-4772f5042487\",\"number\":1,\"release\":\"6a390ad298b2abc2211926b0a5dc4c96ef086acfc0d89788ededd92264352fa8\",\"id_rule\":\"member\",\"is_pinned\":false,\"table\":\"uses\",\"version\":\"4ef346771cf1424b318ed95d0eb89cb02fd803165e1c65c7996eb799f2395d26\",\"description\":\"ca1c0f18dda76d2e3094b7ca9b6450a0ee651eeb3e1dbd4c6d881ccf1377c8d5\",\"layers\":\"*\",\"layer_count\":4,\"areas\":null,\"is_clipping\":false,\"filter\":null,\"columns\":null,\"epsg\":null}","shape":{"columns":[{"name":"label","type":"text"}],"key":{"whole":"code"},"geometry_type":null,"heights":"none","epsg":4326,"binary":"base64","lacks_geometry":true},"identity":"17491/17491 17481/17481","described":{"comment ":"0cda764aeac5c60e"}}');



INSERT INTO public.geoclaim_uses_rows VALUES ('1', 1633303071015096777);
INSERT INTO public.geoclaim_uses_rows VALUES ('2', -1261685494833963804);
INSERT INTO public.geoclaim_uses_rows VALUES ('3', 6962976106139654448);
INSERT INTO public.geoclaim_uses_rows VALUES ('4', 8324381085804597967);



INSERT INTO public.inspections VALUES (1, 1, '2026-01-01', 'Passed');
INSERT INTO public.inspections VALUES (2, 2, '2026-01-02', 'Passed');
INSERT INTO public.inspections VALUES (3, 3, '2026-01-03', NULL);
INSERT INTO public.inspections VALUES (9, 9, '2026-01-09', NULL);
INSERT INTO public.inspections VALUES (10, 10, '2026-01-10', 'Passed');



INSERT INTO public.layer_styles VALUES (1, 'geoclaim', 'public', 'parcels', 'geom', 'By use', '<!DOCTYPE qgis PUBLIC ''http://mrcc.com/qgis.dtd'' ''SYSTEM''>
<qgis labelsEnabled="0" styleCategories="AllStyleCategories" version="3.22.16-Białowieża">
 <flags><Identifiable>1</Identifiable><Removable>1</Removable><Searchable>1</Searchable><Private>0</Private></flags>
 <renderer-v2 enableorderby="0" attr="kind" forceraster="0" referencescale="-1" type="categorizedSymbol" symbollevels="0">
  <categories><category label="Residential" render="true" value="1" symbol="0"/><category label="Commercial" render="true" value="2" symbol="1"/><category label="Industrial" render="true" value="3" symbol="2"/><category label="Parks &amp; gardens" render="true" value="4" symbol="3"/></categories>
  <symbols>
   <symbol alpha="1" force_rhr="0" name="0" type="fill" clip_to_extent="1">
    <data_defined_properties>
     <Option type="Map"><Option value="" name="name" type="QString"/><Option name="properties"/><Option value="collection" name="type" type="QString"/></Option>
    </data_defined_properties>
    <layer locked="0" enabled="1" pass="0" class="SimpleFill"><Option type="Map"><Option value="228,26,28,255" name="color" type="QString"/><Option value="35,35,35,255" name="outline_color" type="QString"/><Option value="0.26" name="outline_width" type="QString"/><Option value="solid" name="style" type="QString"/></Option><prop k="color" v="228,26,28,255"/><prop k="outline_color" v="35,35,35,255"/><prop k="outline_width" v="0.26"/><prop k="style" v="solid"/></layer>
   </symbol>
   <symbol alpha="1" force_rhr="0" name="1" type="fill" clip_to_extent="1">
    <data_defined_properties>
     <Option type="Map"><Option value="" name="name" type="QString"/><Option name="properties"/><Option value="collection" name="type" type="QString"/></Option>
    </data_defined_properties>
    <layer locked="0" enabled="1" pass="0" class="SimpleFill"><Option type="Map"><Option value="55,126,184,255" name="color" type="QString"/><Option value="35,35,35,255" name="outline_color" type="QString"/><Option value="0.26" name="outline_width" type="QString"/><Option value="solid" name="style" type="QString"/></Option><prop k="color" v="55,126,184,255"/><prop k="outline_color" v="35,35,35,255"/><prop k="outline_width" v="0.26"/><prop k="style" v="solid"/></layer>
   </symbol>
   <symbol alpha="1" force_rhr="0" name="2" type="fill" clip_to_extent="1">
    <data_defined_properties>
     <Option type="Map"><Option value="" name="name" type="QString"/><Option name="properties"/><Option value="collection" name="type" type="QString"/></Option>
    </data_defined_properties>
    <layer locked="0" enabled="1" pass="0" class="SimpleFill"><Option type="Map"><Option value="152,78,163,255" name="color" type="QString"/><Option value="35,35,35,255" name="outline_color" type="QString"/><Option value="0.26" name="outline_width" type="QString"/><Option value="solid" name="style" type="QString"/></Option><prop k="color" v="152,78,163,255"/><prop k="outline_color" v="35,35,35,255"/><prop k="outline_width" v="0.26"/><prop k="style" v="solid"/></layer>
   </symbol>
   <symbol alpha="1" force_rhr="0" name="3" type="fill" clip_to_extent="1">
    <data_defined_properties>
     <Option type="Map"><Option value="" name="name" type="QString"/><Option name="properties"/><Option value="collection" name="type" type="QString"/></Option>
    </data_defined_properties>
    <layer locked="0" enabled="1" pass="0" class="SimpleFill"><Option type="Map"><Option value="77,175,74,255" name="color" type="QString"/><Option value="35,35,35,255" name="outline_color" type="QString"/><Option value="0.26" name="outline_width" type="QString"/><Option value="solid" name="style" type="QString"/></Option><prop k="color" v="77,175,74,255"/><prop k="outline_color" v="35,35,35,255"/><prop k="outline_width" v="0.26"/><prop k="style" v="solid"/></layer>
   </symbol>
  </symbols>
  <rotation/>
  <sizescale/>
 </renderer-v2>
 <customproperties><Option/></customproperties>
 <blendMode>0</blendMode>
 <layerOpacity>1</layerOpacity>
 <legend showLabelLegend="0" type="default-vector"/>
 <fieldConfiguration>
  <field configurationFlags="None" name="fid"><editWidget type="TextEdit"><config><Option/></config></editWidget></field>
  <field configurationFlags="None" name="number"><editWidget type="TextEdit"><config><Option/></config></editWidget></field>
  <field configurationFlags="None" name="kind"><editWidget type="ValueMap"><config><Option type="Map"><Option name="map" type="List"><Option type="Map"><Option value="1" name="Residential" type="QString"/></Option><Option type="Map"><Option value="2" name="Commercial" type="QString"/></Option><Option type="Map"><Option value="3" name="Industrial" type="QString"/></Option><Option type="Map"><Option value="4" name="Parks &amp; gardens" type="QString"/></Option></Option></Option></config></editWidget></field>
  <field configurationFlags="None" name="area"><editWidget type="TextEdit"><config><Option/></config></editWidget></field>
  
 </fieldConfiguration>
 <aliases>
  <alias name="" field="fid" index="0"/>
  <alias name="Parcel number" field="number" index="1"/>
  <alias name="Land use" field="kind" index="2"/>
  <alias name="" field="area" index="3"/>
  
 </aliases>
 <defaults>
  <default applyOnUpdate="0" expression="" field="fid"/>
  <default applyOnUpdate="0" expression="" field="number"/>
  <default applyOnUpdate="0" expression="" field="kind"/>
  <default applyOnUpdate="0" expression="" field="area"/>
  
 </defaults>
 <constraints>
  <constraint constraints="0" unique_strength="0" notnull_strength="0" field="fid"/>
  <constraint constraints="0" unique_strength="0" notnull_strength="0" field="number"/>
  <constraint constraints="0" unique_strength="0" notnull_strength="0" field="kind"/>
  <constraint constraints="0" unique_strength="0" notnull_strength="0" field="area"/>
  
 </constraints>
 <constraintExpressions>
  <constraint exp="" field="fid" desc=""/>
  <constraint exp="" field="number" desc=""/>
  <constraint exp="" field="kind" desc=""/>
  <constraint exp="" field="area" desc=""/>
  
 </constraintExpressions>
 <editable>
  <field name="fid" editable="1"/>
  <field name="number" editable="1"/>
  <field name="kind" editable="1"/>
  <field name="area" editable="1"/>
  
 </editable>
 <labelOnTop>
  <field name="fid" labelOnTop="0"/>
  <field name="number" labelOnTop="0"/>
  <field name="kind" labelOnTop="0"/>
  <field name="area" labelOnTop="0"/>
  
 </labelOnTop>
 <reuseLastValue>
  <field name="fid" reuseLastValue="0"/>
  <field name="number" reuseLastValue="0"/>
  <field name="kind" reuseLastValue="0"/>
  <field name="area" reuseLastValue="0"/>
  
 </reuseLastValue>
 <expressionfields/>
 <attributeactions/>
 <attributetableconfig sortOrder="0" sortExpression="" actionWidgetStyle="dropDown">
  <columns>
  <column hidden="0" name="fid" width="-1" type="field"/>
  <column hidden="0" name="number" width="-1" type="field"/>
  <column hidden="0" name="kind" width="-1" type="field"/>
  <column hidden="0" name="area" width="-1" type="field"/>
  
 <column hidden="1" width="-1" type="actions"/></columns></attributetableconfig>
 <conditionalstyles><rowstyles/><fieldstyles/></conditionalstyles>
 <editform tolerant="1"></editform>
 <editforminit/>
 <editforminitcodesource>0</editforminitcodesource>
 <editforminitfilepath></editforminitfilepath>
 <editforminitcode><![CDATA[# -*- coding: utf-8 -*-
from qgis.PyQt.QtWidgets import QWidget

def my_form_open(dialog, layer, feature):
	geom = feature.geometry()
	control = dialog.findChild(QWidget, "MyLineEdit")
]]></editforminitcode>
 <editorlayout>generatedlayout</editorlayout>
 <widgets/>
 <previewExpression>"number"</previewExpression>
 <mapTip></mapTip>
 <layerGeometryType>2</layerGeometryType>
</qgis>
', '<StyledLayerDescriptor xmlns="http://www.opengis.net/sld" xmlns:se="http://www.opengis.net/se" xmlns:ogc="http://www.opengis.net/ogc" version="1.1.0">
 <NamedLayer><se:Name>parcels</se:Name><UserStyle><se:FeatureTypeStyle><se:Rule>
  <ogc:Filter><ogc:PropertyIsEqualTo>
   <ogc:PropertyName>kind</ogc:PropertyName><ogc:Literal>1</ogc:Literal>
  </ogc:PropertyIsEqualTo></ogc:Filter>
  <se:PolygonSymbolizer><se:Fill><se:SvgParameter name="fill">#e41a1c</se:SvgParameter></se:Fill></se:PolygonSymbolizer>
 </se:Rule></se:FeatureTypeStyle></UserStyle></NamedLayer>
</StyledLayerDescriptor>', true, '', 'postgres', NULL, '2026-12-30 03:08:37.753583', NULL);



INSERT INTO public.north_buildings VALUES (9, 5, '0103000020E864000001000000050000000000000070851E4100000000692255410000000070851E41000000807022554100000000D0841E41000000807022554100000000D0841E4100000000692255410000000070851E410000000069225541', 'Note 9');
INSERT INTO public.north_buildings VALUES (11, 2, '0103000020E864000001000000050000000000000030891E4100000000692255410000000030891E4100000080702255410000000090881E4100000080702255410000000090881E4100000000692255410000000030891E410000000069225541', 'Note 11');
INSERT INTO public.north_buildings VALUES (12, 3, '0103000020E8640000010000000500000000000000108B1E41000000006922554100000000108B1E41000000807022554100000000708A1E41000000807022554100000000708A1E41000000006922554100000000108B1E410000000069225541', 'Note 12');



INSERT INTO public.north_uses VALUES (1, 'Residential');
INSERT INTO public.north_uses VALUES (2, 'Commercial');
INSERT INTO public.north_uses VALUES (3, 'Industrial');
INSERT INTO public.north_uses VALUES (4, 'Parks & gardens');



INSERT INTO public.parcels VALUES (1, 'P-1', 2, 1.5, '0103000020E864000001000000050000000000000010861E4100000000282255410000000010861E4100000000412255410000000080841E4100000000412255410000000080841E4100000000282255410000000010861E410000000028225541');
INSERT INTO public.parcels VALUES (2, 'P-2', 3, 2.5, '0103000020E8640000010000000500000000000000F0871E41000000002822554100000000F0871E4100000000412255410000000060861E4100000000412255410000000060861E41000000002822554100000000F0871E410000000028225541');
INSERT INTO public.parcels VALUES (3, 'P-3', 4, 3.5, '0103000020E8640000010000000500000000000000D0891E41000000002822554100000000D0891E4100000000412255410000000040881E4100000000412255410000000040881E41000000002822554100000000D0891E410000000028225541');
INSERT INTO public.parcels VALUES (4, 'P-4', 1, 4.5, '0103000020E8640000010000000500000000000000B08B1E41000000002822554100000000B08B1E41000000004122554100000000208A1E41000000004122554100000000208A1E41000000002822554100000000B08B1E410000000028225541');
INSERT INTO public.parcels VALUES (5, 'P-5', 3, 5.5, '0103000020E864000001000000050000000000000010861E4100000000462255410000000010861E41000000005F2255410000000080841E41000000005F2255410000000080841E4100000000462255410000000010861E410000000046225541');
INSERT INTO public.parcels VALUES (6, 'P-6', 4, 6.5, '0103000020E8640000010000000500000000000000F0871E41000000004622554100000000F0871E41000000005F2255410000000060861E41000000005F2255410000000060861E41000000004622554100000000F0871E410000000046225541');
INSERT INTO public.parcels VALUES (7, 'P-7', 1, 7.5, '0103000020E8640000010000000500000000000000D0891E41000000004622554100000000D0891E41000000005F2255410000000040881E41000000005F2255410000000040881E41000000004622554100000000D0891E410000000046225541');
INSERT INTO public.parcels VALUES (8, 'P-8', 2, 8.5, '0103000020E8640000010000000500000000000000B08B1E41000000004622554100000000B08B1E41000000005F22554100000000208A1E41000000005F22554100000000208A1E41000000004622554100000000B08B1E410000000046225541');
INSERT INTO public.parcels VALUES (9, 'P-9', 4, 9.5, '0103000020E864000001000000050000000000000010861E4100000000642255410000000010861E41000000007D2255410000000080841E41000000007D2255410000000080841E4100000000642255410000000010861E410000000064225541');
INSERT INTO public.parcels VALUES (10, 'P-10', 1, 10.5, '0103000020E8640000010000000500000000000000F0871E41000000006422554100000000F0871E41000000007D2255410000000060861E41000000007D2255410000000060861E41000000006422554100000000F0871E410000000064225541');
INSERT INTO public.parcels VALUES (11, 'P-11', 2, 11.5, '0103000020E8640000010000000500000000000000D0891E41000000006422554100000000D0891E41000000007D2255410000000040881E41000000007D2255410000000040881E41000000006422554100000000D0891E410000000064225541');
INSERT INTO public.parcels VALUES (12, 'P-12', 3, 12.5, '0103000020E8640000010000000500000000000000B08B1E41000000006422554100000000B08B1E41000000007D22554100000000208A1E41000000007D22554100000000208A1E41000000006422554100000000B08B1E410000000064225541');



INSERT INTO public.uses VALUES (1, 'Residential');
INSERT INTO public.uses VALUES (2, 'Commercial');
INSERT INTO public.uses VALUES (3, 'Industrial');
INSERT INTO public.uses VALUES (4, 'Parks & gardens');



SELECT pg_catalog.setval('public.layer_styles_id_seq', 1, true);



ALTER TABLE ONLY public.buildings
    ADD CONSTRAINT buildings_pkey PRIMARY KEY (fid);



ALTER TABLE ONLY public.geoclaim_buildings_rows
    ADD CONSTRAINT geoclaim_buildings_rows_pkey PRIMARY KEY (id);



ALTER TABLE ONLY public.geoclaim_inspections_rows
    ADD CONSTRAINT geoclaim_inspections_rows_pkey PRIMARY KEY (id);



ALTER TABLE ONLY public.geoclaim_north_buildings_rows
    ADD CONSTRAINT geoclaim_north_buildings_rows_pkey PRIMARY KEY (id);



ALTER TABLE ONLY public.geoclaim_north_uses_rows
    ADD CONSTRAINT geoclaim_north_uses_rows_pkey PRIMARY KEY (id);



ALTER TABLE ONLY public.geoclaim_parcels_rows
    ADD CONSTRAINT geoclaim_parcels_rows_pkey PRIMARY KEY (id);



ALTER TABLE ONLY public.geoclaim_uses_rows
    ADD CONSTRAINT geoclaim_uses_rows_pkey PRIMARY KEY (id);



ALTER TABLE ONLY public.inspections
    ADD CONSTRAINT inspections_pkey PRIMARY KEY (id);



ALTER TABLE ONLY public.layer_styles
    ADD CONSTRAINT layer_styles_pkey PRIMARY KEY (id);



ALTER TABLE ONLY public.north_buildings
    ADD CONSTRAINT north_buildings_pkey PRIMARY KEY (fid);



ALTER TABLE ONLY public.north_uses
    ADD CONSTRAINT north_uses_pkey PRIMARY KEY (code);



ALTER TABLE ONLY public.parcels
    ADD CONSTRAINT parcels_pkey PRIMARY KEY (fid);



ALTER TABLE ONLY public.uses
    ADD CONSTRAINT uses_pkey PRIMARY KEY (code);



CREATE INDEX buildings_geom_idx ON public.buildings USING gist (geom);



CREATE INDEX north_buildings_the_geom_idx ON public.north_buildings USING gist (the_geom);



CREATE INDEX parcels_geom_idx ON public.parcels USING gist (geom);




