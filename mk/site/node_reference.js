// SPDX-License-Identifier: Apache-2.0
// node_reference.js DIR -- print the reference for Node, from the declarations in DIR, as Markdown.
'use strict';
const path = require('node:path');
const ts = require('typescript/ast');
const {API} = require('typescript/sync');

const MODULES = {'kiln-db': 'kiln.d.ts', 'kiln-db/better-sqlite3': 'kiln_better_sqlite3.d.ts'};

/** @param {string} text */
function print(text) {
    if (text) process.stdout.write(`${text}\n\n`);
}

/**
 * Prints declarations of one name, and then their comments.
 * @param {ts.Node[]} nodes
 * @param {string} [text] replaces the declarations
 */
function entry(nodes, text) {
    const declarations = nodes.map((node) => {
        const column = node.getSourceFile().getLineAndCharacterOfPosition(node.getStart()).character;
        return node.getText().replaceAll(`\n${' '.repeat(column)}`, '\n');
    });
    print(`\`\`\`ts\n${(text ?? declarations.join('\n')).replace(/^(export|declare) /gm, '')}\n\`\`\``);
    for (const comment of nodes.flatMap((node) => ts.getJSDocCommentsAndTags(node)))
        print((ts.getTextOfJSDocComment(comment.comment) ?? '')
            .replace(/(`[^`]*`)|</g, (all, code) => code ?? '&lt;'));
}

/**
 * The public declarations of each name.  A function has several if it is overloaded.
 * @param {readonly ts.Node[]} nodes
 * @returns {Map<string, ts.Node[]>}
 */
function byName(nodes) {
    const found = new Map();
    for (const node of nodes) {
        const named = /** @type {ts.Declaration} */ (
            ts.isVariableStatement(node) ? node.declarationList.declarations[0] : node);
        const name = ts.isConstructorDeclaration(node) || ts.isConstructSignatureDeclaration(node)
            ? 'constructor' : ts.getNameOfDeclaration(named)?.getText();
        const hidden = ts.getCombinedModifierFlags(named) & ts.ModifierFlags.NonPublicAccessibilityModifier;
        if (name && !hidden && !ts.isExportAssignment(node)) found.set(name, [...found.get(name) ?? [], node]);
    }
    return found;
}

/**
 * Such a type gets an entry for each member.  Any other is shown whole.
 * @param {ts.Node} node
 * @returns {node is ts.ClassDeclaration | ts.InterfaceDeclaration}
 */
function hasMethods(node) {
    return ts.isClassDeclaration(node) ||
        (ts.isInterfaceDeclaration(node) && node.members.some(ts.isMethodSignatureDeclaration));
}

/** @param {readonly ts.Node[]} statements */
function declarations(statements) {
    for (const [name, nodes] of byName(statements.filter((node) => !ts.isModuleDeclaration(node)))) {
        print(`### ${name}`);
        const type = nodes.find(hasMethods);
        if (!type) {
            entry(nodes);
            continue;
        }
        entry([type], type.getSourceFile().text.slice(type.getStart(), type.members.pos - 1).trim());
        for (const [member, overloads] of byName(type.members)) {
            print(`#### ${name}.${member}`);
            entry(overloads);
        }
    }
    for (const {body} of statements.filter(ts.isModuleDeclaration))
        if (body && ts.isModuleBlock(body)) declarations(body.statements);
}

print('# Node reference');
print("This page is generated from the package's type declarations.");
using compiler = new API();
for (const [title, file] of Object.entries(MODULES)) {
    using parsed = compiler.createSourceFileFromFile(path.resolve(process.argv[2], file));
    print(`## ${title}`);
    declarations(parsed.sourceFile.statements);
}
