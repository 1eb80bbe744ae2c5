// SPDX-License-Identifier: Apache-2.0
// TypeORM and MikroORM with their drivers for better-sqlite3, which is kiln here.
'use strict';

const assert = require('node:assert/strict');
const {statSync} = require('node:fs');
const {test} = require('node:test');
const {pathOf} = require('./node_support.js');

const UNDO = new Error('undo');
const BORN = new Date('1815-12-10T08:30:00Z');
const isKiln = (path) => statSync(`${path}/data.kdb`).isFile();

/** The second version of the schema has one more column, and another default. */
function typeormOpen(path, isSecond) {
    const {DataSource, EntitySchema} = require('typeorm');
    const id = {type: Number, primary: true, generated: true};
    const entities = [
        {name: 'Person', columns: {
            id, name: {type: String, unique: true}, active: {type: Boolean, default: isSecond},
            born: {type: Date, nullable: true}, details: {type: 'simple-json', nullable: true},
            role: {type: 'simple-enum', enum: ['user', 'admin'], default: 'user'},
            added: {type: Date, createDate: true}, version: {type: Number, version: true},
            ...(isSecond && {fee: {type: 'decimal', precision: 8, scale: 2, default: 1.5}}),
        }, relations: {pets: {type: 'one-to-many', target: 'Pet', inverseSide: 'owner', cascade: true}}},
        {name: 'Pet', columns: {id, name: {type: String}}, indices: [{columns: ['name']}], relations: {
            owner: {type: 'many-to-one', target: 'Person', onDelete: 'CASCADE'},
            toys: {type: 'many-to-many', target: 'Toy', joinTable: true, cascade: true},
        }},
        {name: 'Toy', columns: {id: {type: String, primary: true, generated: 'uuid'}, kind: {type: 'text'}}},
    ].map((entity) => new EntitySchema(entity));
    return new DataSource({type: 'better-sqlite3', database: path, enableWAL: true, synchronize: true, entities}).initialize();
}

test('TypeORM', async () => {
    const path = pathOf('typeorm');
    let source = await typeormOpen(path, false), people = source.getRepository('Person');
    await people.save({name: 'Ada', born: BORN, details: {a: [1]}, pets: [{name: 'Rex', toys: [{kind: 'ball'}]}, {name: 'Tom'}]});
    await assert.rejects(people.insert({name: 'Ada'}), {code: 'SQLITE_CONSTRAINT_UNIQUE'});
    await source.transaction(async (outer) => {
        await outer.insert('Person', {name: 'Alan'});
        await assert.rejects(outer.transaction(async (inner) => {
            await inner.insert('Person', {name: 'Grace'});
            throw UNDO;
        }), UNDO);
    });
    await people.upsert({name: 'Alan', role: 'admin'}, ['name']);
    await source.destroy();

    source = await typeormOpen(path, true);
    people = source.getRepository('Person');
    assert.deepEqual((await source.driver.createSchemaBuilder().log()).upQueries, []);
    const [[ada], count] = await people.findAndCount({relations: {pets: {toys: true}}, order: {name: 'ASC'}, take: 1});
    assert.deepEqual([count, ada.born, ada.details, ada.active, ada.fee], [2, BORN, {a: [1]}, false, 1.5]);
    assert.deepEqual(ada.pets.map(({name, toys}) => [name, toys.length]).sort(), [['Rex', 1], ['Tom', 0]]);
    assert.equal(await people.countBy({role: 'admin'}), 1);
    await people.delete(ada.id);
    assert.equal(await source.getRepository('Pet').count(), 0);
    await source.synchronize(true);
    assert.equal(await people.count(), 0);
    await source.destroy();
    assert.ok(isKiln(path));
});

async function mikroOpen(path, isSecond) {
    const {EntitySchema, MikroORM} = require('@mikro-orm/sqlite');
    const id = {type: 'number', primary: true};
    const [Person, Pet, Toy] = [
        {name: 'Person', properties: {
            id, name: {type: 'string', unique: true}, active: {type: 'boolean', default: isSecond},
            born: {type: 'Date', nullable: true}, details: {type: 'json', nullable: true},
            role: {enum: true, items: ['user', 'admin'], default: 'user'},
            version: {type: 'number', version: true},
            pets: {kind: '1:m', entity: () => Pet, mappedBy: 'owner'},
            ...(isSecond && {fee: {type: 'double', default: 1.5}}),
        }},
        {name: 'Pet', properties: {
            id, name: {type: 'string', index: true},
            owner: {kind: 'm:1', entity: () => Person, deleteRule: 'cascade'}, toys: {kind: 'm:n', entity: () => Toy},
        }},
        {name: 'Toy', properties: {id, kind: {type: 'text'}}},
    ].map((entity) => new EntitySchema(entity));
    return {orm: await MikroORM.init({dbName: path, entities: [Person, Pet, Toy]}), Person, Pet};
}

test('MikroORM', async (context) => {
    const {UniqueConstraintViolationException} = require('@mikro-orm/sqlite');
    const path = pathOf('mikro');
    let {orm, Person} = await mikroOpen(path, false), Pet, em = orm.em.fork();
    context.after(() => orm.close());
    await orm.schema.update();
    em.create(Person, {name: 'Ada', born: BORN, details: {a: 1}, pets: [{name: 'Rex', toys: [{kind: 'ball'}]}, {name: 'Tom'}]});
    await em.flush();
    await assert.rejects(em.insert(Person, {name: 'Ada'}), UniqueConstraintViolationException);
    await em.transactional(async (outer) => {
        await outer.insert(Person, {name: 'Alan'});
        await assert.rejects(outer.transactional(async (inner) => {
            await inner.insert(Person, {name: 'Grace'});
            throw UNDO;
        }), UNDO);
    });
    await em.upsert(Person, {name: 'Alan', role: 'admin'});
    await orm.close();

    ({orm, Person, Pet} = await mikroOpen(path, true));
    em = orm.em.fork();
    await orm.schema.update();
    const [[ada], count] = await em.findAndCount(Person, {}, {populate: ['pets.toys'], orderBy: {name: 'asc'}, limit: 1});
    assert.deepEqual([count, ada.born, ada.details, ada.active, ada.fee], [2, BORN, {a: 1}, false, 1.5]);
    assert.deepEqual(ada.pets.map(({name, toys}) => [name, toys.length]).sort(), [['Rex', 1], ['Tom', 0]]);
    assert.deepEqual([await em.count(Person, {role: 'admin'}), await em.count(Person, {details: {a: 1}})], [1, 1]);
    ada.active = true;
    await em.flush();
    assert.equal(ada.version, 2);
    await em.nativeDelete(Person, ada.id);
    assert.equal(await em.count(Pet), 0);
    await orm.schema.refresh();
    assert.equal(await em.count(Person), 0);
    assert.ok(isKiln(path));
});
