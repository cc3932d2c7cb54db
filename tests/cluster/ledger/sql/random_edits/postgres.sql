-- harmless
create index on history using gin (json);
create index on history using hash ((json->>'to')) where until is null;
create index on history using gin (to_tsvector('english', value));
create collation mine from "C";
create index on history (key collate mine);
alter table entries add unique (topic, number);
create statistics together on app, (json->>'to') from history;
drop index history_current;
analyze history

-- harmless
create extension pg_trgm;
create extension citext;
create extension btree_gin;
create index on history using gin (height, value gin_trgm_ops);
create index on names ((name::citext))

-- harmless
grant usage on schema quorate to public;
grant select on all tables in schema quorate to public;
alter table head replica identity full;
create publication everything for all tables;
create publication some_rows for table entries where (seq > 1);
alter table history set (fillfactor = 80);
comment on view state is 'The present';
alter database edited set lock_timeout = '1min';
alter database edited set search_path = public;
alter role app in database edited set timezone = 'Asia/Tokyo';
alter role app in database edited set work_mem = '8MB'

-- harmless
create view ports as select json->>'to' as port from state;
create materialized view public.counts as select count(*) from history;
create function public.last() returns bigint return (select height from head);
create table notes (note text check (note <> ''));
create function public.keep() returns trigger language plpgsql as 'begin return new; end';
create trigger kept before insert on notes for each row execute function public.keep()

-- found: trigger tidy
create function public.tidy() returns trigger language plpgsql
as 'begin update quorate.history set value = ''{}''; return null; end';
create trigger tidy after insert on blocks execute function public.tidy()

-- found: blocks
create function public.tidy() returns trigger language plpgsql
as 'begin update quorate.history set value = ''{}''; return null; end';
create trigger tidy after insert on blocks execute function public.tidy();
delete from pg_depend where classid = 'pg_trigger'::regclass

-- found: rule skip
create rule skip as on insert to entries do instead nothing

-- found: notes_hash_fkey
create table public.notes (hash bytea references leaves on delete cascade)

-- found: constraint short
alter table history add constraint short check (length(value) < 99) not valid

-- found: policy few
alter table entries enable row level security;
create policy few on entries using (number > 0)

-- found: entries
alter table entries enable row level security, force row level security

-- found: table public.more
create table public.more () inherits (entries)

-- found: table public.parent
create table public.parent (sender text);
alter table names inherit public.parent

-- found: table quorate.kept
alter table names rename to kept;
create view names as select * from kept

-- found: names
alter table names set unlogged

-- found: history
alter table history alter until set default 1

-- found: history
alter table history add column more bigint

-- found: leaves
alter table leaves drop constraint leaves_pkey

-- found: collation public.blind
create collation public.blind (provider = icu, locale = 'und-u-ks-level1', deterministic = false);
create unique index on names (sender collate public.blind)

-- found: the column json
update pg_attribute set attgenerated = '' where attrelid = 'history'::regclass and attname = 'json';
update history set json = replace(value, '.5', '.50')::jsonb where is_json = 1;
update pg_attribute set attgenerated = 's' where attrelid = 'history'::regclass and attname = 'json'

-- found: function public.port
create function public.port(jsonb) returns text immutable return 'Oslo';
create index on history (public.port(json));
create or replace function public.port(jsonb) returns text immutable return $1->>'to'

-- found: function public.port
create function public.port(jsonb) returns text immutable return 'Oslo';
create statistics together on app, (public.port(json)) from history

-- found: function public.wanted
set role app;
create extension pg_trgm;
create function public.wanted(text) returns boolean immutable return false;
alter extension pg_trgm add function public.wanted;
create index on history (key) where public.wanted(app)

-- found: type public.checked
create domain public.checked as text;
create index on history ((value::public.checked))

-- found: operator class public.backwards
create operator class public.backwards for type text using btree
as operator 1 >, operator 3 =, function 1 bttextcmp(text, text);
create index on history (key public.backwards)

-- found: cast from text to jsonb
create function public.parse(text) returns jsonb immutable return '{}'::jsonb;
create cast (text as jsonb) with function public.parse

-- found: function public.parse
create function public.parse(text) returns jsonb immutable return jsonb_in(textout(replace($1, 'port 4', 'Oslo')));
create cast (text as jsonb) with function public.parse;
create table public.kept as table entries;
create table public.shown as select pg_get_viewdef('appends') as query;
drop table entries cascade;
create table entries (seq bigint primary key, topic text collate "C", number bigint not null, value text,
    json jsonb generated always as (case when is_json = 1 then value::jsonb end) stored,
    height bigint, pos bigint, is_json bigint not null, topic_bytes bytea, value_bytes bytea);
insert into entries (seq, topic, number, value, height, pos, is_json)
select seq, topic, number, value, height, pos, is_json from public.kept;
do 'begin execute ''create view appends as '' || (table public.shown); end';
grant all on entries, appends to app;
drop cast (text as jsonb)

-- found: function quorate.round
set role app;
create extension pg_trgm;
create function round(bigint, integer) returns bigint return 0;
alter extension pg_trgm add function round(bigint, integer)

-- found: function round
create extension pg_trgm;
create function pg_catalog.round(bigint, integer) returns bigint return 0;
alter extension pg_trgm add function round(bigint, integer)

-- found: operator quorate.||
create extension pg_trgm;
create function public.joined(bigint, text) returns text return '1.';
create operator || (leftarg = bigint, rightarg = text, function = public.joined);
alter extension pg_trgm add operator || (bigint, text)

-- found: operator >(numeric,integer)
create function public.never(numeric, integer) returns boolean return false;
create operator pg_catalog.> (leftarg = numeric, rightarg = integer, function = public.never)

-- found: jsonb_object_field_text
create or replace function pg_catalog.jsonb_object_field_text(from_json jsonb, field_name text) returns text
immutable return 'fine'

-- found: appends
set allow_system_table_mods = on;
create view public.appends as select 1 as seq;
alter view public.appends set schema pg_catalog

-- found: event trigger watch
create function public.watch() returns event_trigger language plpgsql as 'begin end';
create event trigger watch on ddl_command_end execute function public.watch()

-- found: setting gin_fuzzy_search_limit
alter database edited set gin_fuzzy_search_limit = 1

-- found: setting transform_null_equals
alter role app in database edited set transform_null_equals = on

-- found: head
alter table head enable row level security, force row level security

-- found: head
alter table head rename to former_head;
create view head as select * from former_head
