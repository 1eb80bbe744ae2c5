// SPDX-License-Identifier: Apache-2.0
// Kysely, Drizzle and Knex with their own SQLite dialects.  "better-sqlite3" is kiln here.
'use strict';

const assert = require('node:assert/strict');
const {mkdirSync, statSync, writeFileSync} = require('node:fs');
const {test} = require('node:test');
const Database = require('better-sqlite3');
const {pathOf} = require('./node_support.js');

const UNDO = new Error('undo');
const PETS = [{name: 'Ada', pets: 2}, {name: 'Alan', pets: 0}];
const isKiln = (path) => statSync(`${path}/data.kdb`).isFile();

test('Kysely', async () => {
    const {Kysely, SqliteDialect} = require('kysely'), {Migrator} = require('kysely/migration');
    const path = pathOf('kysely'), db = new Kysely({dialect: new SqliteDialect({database: new Database(path)})});
    const migrator = new Migrator({db, provider: {getMigrations: async () => ({
        1: {up: async ({schema}) => {
            await schema.createTable('people').addColumn('id', 'integer', (column) => column.primaryKey().autoIncrement())
                .addColumn('name', 'varchar(50)', (column) => column.notNull().unique()).execute();
            await schema.createTable('pets').addColumn('owner', 'integer', (column) => column.references('people.id')).execute();
            await schema.createIndex('by_owner').on('pets').column('owner').execute();
        }},
        2: {
            up: ({schema}) => schema.alterTable('people').addColumn('age', 'integer').execute(),
            down: ({schema}) => schema.alterTable('people').dropColumn('age').execute(),
        },
    })}});
    const columns = async () => (await db.introspection.getTables()).map(
        (table) => [table.name, ...table.columns.map(({name}) => name)].join());
    assert.ifError((await migrator.migrateToLatest()).error);
    assert.deepEqual((await migrator.migrateToLatest()).results, []);
    assert.deepEqual(await columns(), ['people,id,name,age', 'pets,owner']);

    const {id} = await db.insertInto('people').values({name: 'Ada', age: 36}).returning('id').executeTakeFirstOrThrow();
    await db.insertInto('pets').values([{owner: id}, {owner: id}]).execute();
    const outer = await db.startTransaction().execute();
    assert.equal((await outer.insertInto('people').values({name: 'Alan'}).executeTakeFirst()).insertId, 2n);
    const inner = await outer.savepoint('inner').execute();
    await inner.insertInto('people').values({name: 'Grace'}).execute();
    await inner.rollbackToSavepoint('inner').execute();
    await outer.commit().execute();
    await assert.rejects(db.insertInto('people').values({name: 'Ada'}).execute(), {code: 'SQLITE_CONSTRAINT_UNIQUE'});

    const query = db.selectFrom('people').leftJoin('pets', 'owner', 'id').groupBy('id').orderBy('name')
        .select(({fn}) => ['name', fn.count('owner').as('pets')]), streamed = [];
    for await (const row of query.stream())
        streamed.push(row);
    assert.deepEqual([await query.execute(), streamed], [PETS, PETS]);
    assert.ifError((await migrator.migrateDown()).error);
    assert.deepEqual(await columns(), ['people,id,name', 'pets,owner']);
    await db.destroy();
    assert.ok(isKiln(path));
});

test('Drizzle', () => {
    const {count, eq, relations} = require('drizzle-orm');
    const {drizzle} = require('drizzle-orm/better-sqlite3');
    const {migrate} = require('drizzle-orm/better-sqlite3/migrator');
    const {sqliteTable, integer, text} = require('drizzle-orm/sqlite-core');
    const people = sqliteTable('people', {
        id: integer().primaryKey({autoIncrement: true}), name: text().notNull(), born: integer({mode: 'timestamp'}),
    });
    const pets = sqliteTable('pets', {owner: integer()});
    const schema = {
        people, pets, ofPeople: relations(people, ({many}) => ({pets: many(pets)})),
        ofPets: relations(pets, ({one}) => ({person: one(people, {fields: [pets.owner], references: [people.id]})})),
    };
    // The second one copies a table, as drizzle-kit does to change a column.
    const migrations = [[
        'CREATE TABLE `people` (`id` integer PRIMARY KEY AUTOINCREMENT NOT NULL, `name` text);',
        'CREATE TABLE `pets` (`owner` integer, FOREIGN KEY (`owner`) REFERENCES `people`(`id`) ON UPDATE no action ON DELETE cascade);',
    ], [
        'PRAGMA foreign_keys=OFF;',
        'CREATE TABLE `__new_people` (`id` integer PRIMARY KEY AUTOINCREMENT NOT NULL, `name` text NOT NULL, `born` integer);',
        'INSERT INTO `__new_people`("id", "name") SELECT "id", "name" FROM `people`;', 'DROP TABLE `people`;',
        'ALTER TABLE `__new_people` RENAME TO `people`;', 'PRAGMA foreign_keys=ON;',
        'CREATE UNIQUE INDEX `people_name_unique` ON `people` (`name`);',
    ]];
    const migrationsFolder = pathOf('migrations'), path = pathOf('drizzle'), db = drizzle(path, {schema});
    mkdirSync(`${migrationsFolder}/meta`, {recursive: true});
    migrations.forEach((list, n) => writeFileSync(`${migrationsFolder}/${n}.sql`, list.join('--> statement-breakpoint\n')));
    writeFileSync(`${migrationsFolder}/meta/_journal.json`, JSON.stringify(
        {entries: migrations.map((_, n) => ({idx: n, when: 1700000000000 + n, tag: String(n), breakpoints: true}))}));
    migrate(db, {migrationsFolder});
    migrate(db, {migrationsFolder});

    const born = new Date('1815-12-10'), ada = db.insert(people).values({name: 'Ada', born}).returning().get();
    assert.deepEqual(ada, {id: 1, name: 'Ada', born});
    db.insert(pets).values([{owner: 1}, {owner: 1}]).run();
    db.transaction((outer) => {
        outer.insert(people).values({name: 'Alan'}).run();
        assert.throws(() => outer.transaction((inner) => {
            inner.insert(people).values({name: 'Grace'}).run();
            throw UNDO;
        }), UNDO);
    });
    assert.deepEqual(db.select({name: people.name, pets: count(pets.owner)}).from(people)
        .leftJoin(pets, eq(pets.owner, people.id)).groupBy(people.id).orderBy(people.name).all(), PETS);
    assert.deepEqual(db.query.people.findFirst({with: {pets: true}}).sync(), {...ada, pets: [{owner: 1}, {owner: 1}]});
    db.delete(people).where(eq(people.id, 1)).run();
    assert.deepEqual(db.select().from(pets).all(), []);
    db.$client.close();
    assert.ok(isKiln(path));
});

test('Knex', async (context) => {
    const migrations = {
        tables: {
            up: ({schema}) => schema.createTable('people', (table) => {
                table.increments();
                table.string('title').notNullable().unique();
                table.boolean('active').defaultTo(true);
                table.timestamps(true, true);
            }).createTable('pets', (table) => table.integer('owner').references('people.id').index()),
            down: ({schema}) => schema.dropTable('pets').dropTable('people'),
        },
        changes: {
            up: ({schema}) => schema.alterTable('people', (table) => {
                table.renameColumn('title', 'name');
                table.dropColumn('updated_at');
                table.json('extra');
            }),
            down: async (db) => { // Knex copies and drops the table, so no row may refer to it
                await db('pets').del();
                await db.schema.alterTable('people', (table) => table.dropColumn('extra'));
            },
        },
    };
    const path = pathOf('knex'), knex = require('knex')({
        client: 'better-sqlite3', connection: {filename: path}, useNullAsDefault: true,
        migrations: {migrationSource: {
            getMigrations: async () => Object.keys(migrations), getMigrationName: String,
            getMigration: async (name) => migrations[name],
        }},
    });
    context.after(() => knex.destroy());
    assert.deepEqual(await knex.migrate.latest(), [1, ['tables', 'changes']]);
    assert.deepEqual(Object.keys(await knex('people').columnInfo()), ['id', 'name', 'active', 'created_at', 'extra']);

    assert.deepEqual(await knex('people').insert({name: 'Ada', active: false}, ['id', 'active']), [{id: 1, active: 0}]);
    await knex('pets').insert([{owner: 1}, {owner: 1}]);
    await knex.transaction(async (outer) => {
        assert.deepEqual(await outer('people').insert({name: 'Alan'}), [2]);
        await assert.rejects(outer.transaction(async (inner) => {
            await inner('people').insert({name: 'Grace'});
            throw UNDO;
        }), UNDO);
    });
    await knex('people').insert({name: 'Ada', active: true}).onConflict('name').merge();
    assert.deepEqual(await knex('people').leftJoin('pets', 'owner', 'id').where({active: true}).groupBy('id')
        .orderBy('name').select('name').count({pets: 'owner'}), PETS);
    await knex.migrate.rollback();
    assert.equal(await knex.schema.hasTable('people'), false);
    assert.ok(isKiln(path));
});
