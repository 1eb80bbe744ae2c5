// SPDX-License-Identifier: Apache-2.0
// The state that SQL keeps between calls, which belongs to a Database or a Client.
//
// A *setting* is a PRAGMA that changes its session, such as foreign_keys.  A handle uses many
// sessions, so it remembers the last statement of each setting, and repeats it in each session.
//
// Other state cannot be repeated: temporary objects, attached files, and the *counters* changes(),
// total_changes() and last_insert_rowid().  A Database keeps them in its *main session*, which runs
// every text that may change or read them.  Only the other queries use the pool.  A Client has a new
// session for each call, so it refuses what would need that state.
'use strict';

const {K, KilnError} = require('./kiln_native.js');
const {SqlText} = require('./kiln_sql_shared.js');

/** @typedef {{name: string, value: string, source: string}} Setting */

// A text without these words has no effect on the state, and reads none except by a table's name.
const HINT = /pragma|temp|tach|changes|last_insert_rowid|kiln_refresh/i;
const WORD = /[\w$\x80-\uffff]+/g;
// These pragmas take an argument, but act on a database and not on the session.
const NO_SETTING = /^(\w+_(x?info|list|check|version)|application_id|optimize|wal_checkpoint|incremental_vacuum)$/;
// With these words a text may list temporary or attached objects, or drop an index or a trigger of them.
const MAY_BE_PRIVATE = /^(pragma(_|$)|sqlite_(temp_|master$|schema$)|drop$)/;
const COUNTERS = ['changes', 'total_changes', 'last_insert_rowid'];
const DEFINING = ['create', 'drop', 'alter', 'attach', 'detach'];
// The settings of a client that no query depends on.
const FOR_WRITES = ['foreign_keys', 'recursive_triggers', 'legacy_alter_table', 'flexible_types'];
const OFF = ['0', 'off', 'no', 'false'];
const PLAIN = {settings: [], isPrivate: false};

const nameOf = (token = '') => token.replace(/^['"`[]|['"`\]]$/g, '').toLowerCase();
const wordsOf = (source) => source.toLowerCase().match(WORD) ?? [];

/** @returns {string[][]} the tokens of each statement */
function tokenLists(text) {
    const lists = [[]];
    for (const token of text.tokens()) {
        const list = lists.at(-1);
        const inTrigger = token === ';' && nameOf(list[0]) === 'create' &&
            list.slice(1, 3).some((word) => /^trigger$/i.test(word)) && !/^;end$/i.test(list.slice(-2).join(''));
        if (token !== ';' || inTrigger)
            list.push(token);
        else
            lists.push([]);
    }
    return lists.filter((list) => list.length > 0);
}

/** The first of these functions that a statement calls without arguments. */
const called = (tokens, functions) => tokens.find(
    (token, at) => tokens[at + 1] === '(' && tokens[at + 2] === ')' && functions.includes(nameOf(token)));

/** @returns {Setting | undefined} */
function settingOf(tokens) {
    if (nameOf(tokens[0]) !== 'pragma')
        return undefined;
    const [first, sign, ...rest] = tokens.slice(tokens[2] === '.' ? 3 : 1); // a session may lack the schema
    const name = nameOf(first), value = rest.join('').replace(/\)$/, '');
    return (sign === '=' || sign === '(') && !NO_SETTING.test(name)
        ? {name, value: nameOf(value), source: `PRAGMA ${name} = ${value};`} : undefined;
}

// SQLite resets this setting at each commit, and the end of a call is one.
function refuseLoneDeferral(last) {
    if (last?.name === 'defer_foreign_keys' && !OFF.includes(last.value)) {
        throw new KilnError(K.INVALID,
            'PRAGMA defer_foreign_keys lasts for one call; put the statements that need it after it in the same text');
    }
}

const isPrivate = (tokens) => Boolean(/^(attach|detach)$/i.test(tokens[0]) ||
    (/^create$/i.test(tokens[0]) && /^temp(orary)?$/i.test(tokens[1])) ||
    (/^create$/i.test(tokens[0]) && tokens.some((token, at) => nameOf(token) === 'temp' && tokens[at + 1] === '.')) ||
    called(tokens, [...COUNTERS, 'kiln_refresh']));

/**
 * `settings` has an entry for each statement, unless the text is plain.  `isPrivate` says that the
 * text has a keyword or function that needs the main session.
 * @param {InstanceType<typeof SqlText>} text
 * @returns {{settings: (Setting | undefined)[], isPrivate: boolean}}
 */
function effectsOf(text) {
    if (text.effects === undefined && HINT.test(text.source)) {
        const lists = tokenLists(text), settings = lists.map(settingOf);
        refuseLoneDeferral(settings.at(-1));
        text.effects = {settings, isPrivate: lists.some(isPrivate)};
    }
    return text.effects ??= PLAIN;
}

const setsSomething = (text) => effectsOf(text) !== PLAIN && text.effects.settings.some(Boolean);

/** Has a view called a counter in the pool (sql/sql_pooled.h)?  Then the text moves to the main session. */
function movesToMain(text, error) {
    if (!(error instanceof KilnError) || !error.message.includes('unsafe use of'))
        return false;
    text.effects = {...effectsOf(text), isPrivate: true};
    return true;
}

/** A copy of the map with the setting as its newest entry. */
function withSetting(settings, setting) {
    return setting.name === 'defer_foreign_keys' ? settings
        : new Map([...[...settings].filter(([name]) => name !== setting.name), [setting.name, setting]]);
}

class DatabaseState {
    /** @type {any[]} the pool's sessions (kiln_sql_pool.js) */
    idle = [];
    /** @type {any} */
    main;
    /** @type {Map<string, Setting>} the oldest first; it is replaced and never changed */
    settings = new Map();
    #names = new Set();

    get hasPrivateTables() {
        return this.#names.size > 0;
    }

    get mayEnforceKeys() {
        return this.settings.size > 0 && !OFF.includes(this.settings.get('foreign_keys')?.value ?? 'off');
    }

    /** Remember what one statement has done to the main session. */
    note(source) {
        const [tokens] = tokenLists(new SqlText(source)), setting = settingOf(tokens);
        if (setting && setting.source !== this.settings.get(setting.name)?.source)
            this.settings = withSetting(this.settings, setting);
        else if (called(tokens, ['kiln_refresh']))
            this.settings = withSetting(this.settings, {name: '', value: '', source: 'SELECT kiln_refresh();'});
        this.main.settings = this.settings;
    }

    /** Does it use state that only the main session has?  A name in a string counts too. */
    isPrivate(text) {
        return effectsOf(text).isPrivate || (this.#names.size > 0 && ['', ...wordsOf(text.source)].some(
            (word) => this.#names.has(word) || MAY_BE_PRIVATE.test(word)));
    }

    needsMain(text) {
        return this.isPrivate(text) || setsSomething(text);
    }

    mayChangeNames(text) {
        return this.isPrivate(text) && tokenLists(text).some(([verb]) => DEFINING.includes(nameOf(verb)));
    }

    /**
     * A name is kept as its first word, or as an empty one that every text has.
     * @param {{schema: string, name: string}[]} tables  all tables and views of the main session
     */
    setNames(tables) {
        const names = tables.filter(({schema}) => schema !== 'main').flatMap(
            ({schema, name}) => [schema === 'temp' ? [] : schema, name.startsWith('sqlite_') ? [] : name].flat());
        this.#names = new Set(names.map((name) => wordsOf(name)[0] ?? ''));
    }

    close() {
        for (const session of this.idle.splice(0))
            session.close();
        this.main?.close();
        this.main = undefined;
    }
}

function refuseCounters(text) {
    for (const tokens of tokenLists(text)) {
        if ([...DEFINING, 'pragma'].includes(nameOf(tokens[0])))
            continue;
        const end = tokens.findIndex((token) => /^returning$/i.test(token));
        const name = called(end < 0 ? tokens : tokens.slice(0, end), COUNTERS);
        if (name) {
            throw new KilnError(K.INVALID,
                `${name}() cannot see an earlier call of a client; use \`changes\` or \`lastId\` of that call's result`);
        }
        if (new SqlText(`${tokens.join(' ')};`).mayWrite)
            return;
    }
}

class ClientState {
    /** @type {Map<string, Setting>} */
    #settings = new Map();

    /** The text to send. */
    sourceFor(text) {
        const {settings, isPrivate: mayCount} = effectsOf(text);
        if (mayCount)
            refuseCounters(text);
        if (this.#settings.size === 0)
            return text.source;
        const repeated = [...this.#settings.values()];
        const matters = (settings.length > 0 || text.mayWrite ||
            repeated.some(({name}) => !FOR_WRITES.includes(name))) && text.tokens().next().done === false;
        return matters ? repeated.map(({source}) => source).join('') + text.source : text.source;
    }

    /** The text has succeeded.  A setting before another statement has lasted only for the call. */
    note(text) {
        const {settings} = effectsOf(text);
        for (const setting of settings.slice(settings.lastIndexOf(undefined) + 1))
            this.#settings = withSetting(this.#settings, setting);
    }
}

module.exports = {DatabaseState, ClientState, effectsOf, movesToMain, setsSomething};
