// SPDX-License-Identifier: Apache-2.0
// The interface of better-sqlite3 13 on a kiln database.  README.md lists the differences.
/// <reference types="node" />
import type {open} from './kiln.js';

declare namespace Database {
    interface Options {
        readonly?: boolean;
        fileMustExist?: boolean;
        /** The longest wait for the writer lock, in milliseconds; 5000 by default. */
        timeout?: number;
        verbose?: (source: string) => void;
        /** SQLite's defaults: flexible types, and `synchronous = NORMAL`, so that a power failure can lose the last commits. */
        sqliteDefaults?: boolean;
        /** Further options of kiln's `open`, such as `secret` and `cacheBytes`. */
        kiln?: Parameters<typeof open>[1];
    }

    interface RunResult {
        changes: number;
        lastInsertRowid: number | bigint;
    }

    interface ColumnDefinition {
        name: string;
        column: string | null;
        table: string | null;
        database: string | null;
        type: string | null;
    }

    interface Statement<Bound extends unknown[] = unknown[], Row = unknown> {
        readonly database: Database;
        readonly source: string;
        /** Does it return rows? */
        readonly reader: boolean;
        readonly readonly: boolean;
        /** An iterator is open. */
        readonly busy: boolean;
        run(...parameters: Bound): RunResult;
        get(...parameters: Bound): Row | undefined;
        all(...parameters: Bound): Row[];
        iterate(...parameters: Bound): IterableIterator<Row>;
        pluck(enabled?: boolean): this;
        expand(enabled?: boolean): this;
        raw(enabled?: boolean): this;
        safeIntegers(enabled?: boolean): this;
        bind(...parameters: Bound): Statement<[], Row>;
        columns(): ColumnDefinition[];
        /** The source, with the values of `bind` in place of its parameters. */
        toString(): string;
    }

    type Transaction<Work extends (...parameters: never[]) => unknown> =
        Work & Record<'default' | 'deferred' | 'immediate' | 'exclusive', Work>;

    interface FunctionOptions {
        varargs?: boolean;
        deterministic?: boolean;
        directOnly?: boolean;
        safeIntegers?: boolean;
    }

    interface AggregateOptions<Total> extends FunctionOptions {
        start?: Total | (() => Total);
        /** Without a result, it has changed `total` in place. */
        step(total: Total, ...values: any[]): Total | void;
        inverse?(total: Total, ...values: any[]): Total | void;
        result?(total: Total): unknown;
    }

    interface Database {
        readonly name: string;
        readonly open: boolean;
        readonly inTransaction: boolean;
        readonly readonly: boolean;
        readonly memory: boolean;
        prepare<Bound extends unknown[] | object = unknown[], Row = unknown>(source: string):
            Statement<Bound extends unknown[] ? Bound : [Bound], Row>;
        exec(source: string): this;
        /** Inside another transaction, the function runs in a savepoint. */
        transaction<Work extends (...parameters: never[]) => unknown>(work: Work): Transaction<Work>;
        pragma(source: string, options?: {simple?: boolean}): unknown;
        /** The rows of `EXPLAIN source`.  The source may begin with QUERY PLAN, and its parameters need no values. */
        explain(source: string): unknown[];
        function(name: string, callback: (...values: any[]) => unknown): this;
        function(name: string, options: FunctionOptions, callback: (...values: any[]) => unknown): this;
        aggregate<Total>(name: string, options: AggregateOptions<Total>): this;
        defaultSafeIntegers(enabled?: boolean): this;
        /** Allows writes while an iterator is open. */
        unsafeMode(enabled?: boolean): this;
        close(): this;
    }

    interface SqliteError extends Error {
        /** Such as SQLITE_CONSTRAINT_UNIQUE. */
        code: string;
    }
}

declare const Database: {
    /** `filename` is a directory, or ":memory:". */
    new (filename?: string, options?: Database.Options): Database.Database;
    (filename?: string, options?: Database.Options): Database.Database;
    SqliteError: new (message: string, code: string) => Database.SqliteError;
};

export = Database;
