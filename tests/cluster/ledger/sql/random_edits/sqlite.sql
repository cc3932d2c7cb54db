-- harmless
create index mine on transactions (id);
create unique index once on entries (topic, number desc);
create index by_port on history (json->>'to' collate nocase) where until is null;
analyze

-- harmless
create table notes (note text, height references blocks);
create view ports as select json->>'to' as port from state;
create virtual table words using fts5(value)

-- harmless
drop index history_current;
drop index history_by_key;
pragma user_version = 7;
vacuum

-- found: trigger tidy
create trigger tidy after insert on blocks begin update history set value = '{}'; end

-- found: trigger skip
create trigger skip before insert on entries begin select raise(ignore); end

-- found: trigger follows
create table notes (hash references leaves on delete set null);
insert into notes select hash from leaves;
create trigger follows after update on notes begin update history set value = '{}'; end

-- found: TRIGGER tidy
create trigger tidy after insert on blocks begin update history set value = '{}'; end;
pragma writable_schema = on;
update sqlite_schema set type = 'TRIGGER' where name = 'tidy'

-- found: malformed
create trigger tidy after insert on blocks begin update history set value = '{}'; end;
pragma writable_schema = on;
update sqlite_schema set type = 'index' where name = 'tidy'

-- found: malformed
pragma writable_schema = on;
insert into sqlite_schema select * from sqlite_schema where name = 'state';
update sqlite_schema set name = 'STATE', sql = replace(sql, 'until is null', 'true')
where rowid = (select min(rowid) from sqlite_schema where name = 'state')

-- found: view JSON_Tree
create view JSON_Tree as select 1 as value

-- found: table pragma_index_list
create table pragma_index_list (name)

-- found: names
alter table names add column more text default 'x'

-- found: names
pragma legacy_alter_table = on;
alter table names rename to kept;
create view names as select * from kept

-- found: history
pragma writable_schema = on;
update sqlite_schema set sql = replace(sql, 'key text', 'key text collate nocase') where name = 'history'

-- found: blocks
pragma writable_schema = on;
update sqlite_schema set sql = replace(sql, '1000.0', '1001.0') where name = 'blocks'

-- found: changes
pragma writable_schema = on;
update sqlite_schema set sql = replace(sql, 'n.name as', 't.id as') where name = 'changes'

-- found: surplus
create index surplus on history (key);
pragma writable_schema = on;
update sqlite_schema set sql = sql || ' where until is null' where name = 'surplus'

-- found: lacking
create index lacking on history (key) where until is null;
pragma writable_schema = on;
update sqlite_schema set sql = replace(sql, ' where until is null', '') where name = 'lacking'

-- found: by_port
create index by_port on history (json->>'status');
pragma writable_schema = on;
update sqlite_schema set sql = replace(sql, 'status', 'to') where name = 'by_port'

-- found: loud
create index loud on history (upper(key) collate nocase);
pragma writable_schema = on;
update sqlite_schema set sql = replace(sql, 'upper(key)', 'key') where name = 'loud'
