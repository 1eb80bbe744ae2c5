# SPDX-License-Identifier: Apache-2.0
"""rust_abi.py SYS.RS -- print C that compiles only if the Rust declarations are those of kiln.h.

Each struct is declared again from its Rust fields.  repr(C) lays them out as the C compiler does.
"""
import re
import sys

SCALARS = {"u8": "uint8_t", "u32": "uint32_t", "u64": "uint64_t", "usize": "size_t",
           "c_char": "char", "c_int": "int", "c_void": "void"}


def items(text: str) -> list[str]:
    """Split at the commas outside parentheses."""
    return [item.strip() for item in re.findall(r"(?:\([^()]*\)|[^,()])+", text) if item.strip()]


def function_type(parameters: list[str], result: str | None) -> str:
    listed = ", ".join(map(c_type, parameters)) or "void"
    return f"__typeof__({c_type(result or 'c_void')} (*)({listed}))"


def c_type(rust: str) -> str:
    if match := re.fullmatch(r"\*(const|mut) (.+)", rust):
        return c_type(match[2]) + (" const *" if match[1] == "const" else " *")
    if match := re.fullmatch(r"\[(\w+); (\d+)\]", rust):
        return f"__typeof__({c_type(match[1])}[{match[2]}])"
    if match := re.fullmatch(r'Option<unsafe extern "C" fn\((.*)\)(?: -> (\w+))?>', rust):
        return function_type(items(match[1]), match[2])
    return rust if rust.startswith("kiln_") else SCALARS[rust]


def require(condition: str) -> None:
    print(f'_Static_assert({condition}, "sys.rs differs from kiln.h");')


def require_type(actual: str, declared: str) -> None:
    require(f"__builtin_types_compatible_p(__typeof__({actual}), {declared})")


def opaque(match: re.Match[str]) -> None:
    print(f"{match[1]} *some_{match[1]};")


def struct(match: re.Match[str]) -> None:
    name = match[1]
    body = re.sub(r"< | ?,? ?(?=>(?:,| ?$))", lambda found: found[0].strip(" ,"), match[2])
    fields = [item.removeprefix("pub ").split(": ") for item in items(body)]
    print(f"struct rust_{name} {{", *(f"{c_type(kind)} {field};" for field, kind in fields), "};")
    require(f"sizeof({name}) == sizeof(struct rust_{name})")
    for field, kind in fields:
        require(f"offsetof({name}, {field}) == offsetof(struct rust_{name}, {field})")
        require_type(f"(({name} *)0)->{field}", c_type(kind))


def function(match: re.Match[str]) -> None:
    parameters = [item.split(": ", 1)[1] for item in items(match[2])]
    require_type("&" + match[1], function_type(parameters, match[3]))


def main() -> None:
    with open(sys.argv[1]) as source:
        text = " ".join(re.sub(r"//.*", "", source.read()).split())
    print("#include <kiln.h>")
    statuses = re.findall(r"KILN_\w+", text[:text.index("KILN_DURABILITY_DEFAULT")])
    cases = "".join(f"case {status}: " for status in statuses)
    print(f"void has_every_status(kiln_status status) {{ switch (status) {{ {cases}break; }} }}")
    forms = {
        r'#!\[allow\(\w+\)\]|use [^;]*;|extern "C" \{|\}$': lambda match: None,
        r"#\[repr\(C\)\] pub struct (\w+)\(\[u8; 0\]\);": opaque,
        r"pub type (\w+) = (\w+);": lambda match: require_type(match[1], c_type(match[2])),
        r"pub const (\w+): \w+ = (\d+);": lambda match: require(f"{match[1]} == {match[2]}"),
        r"#\[repr\(C\)\] (?:#\[derive\([^)]*\)\] )?pub struct (\w+) \{(.*?)\}": struct,
        r"pub fn (\w+)\(([^;]*?)\)(?: -> ([\w *]+))?;": function,
    }
    while text:
        for form, translate in forms.items():
            if match := re.match(form, text):
                translate(match)
                text = text[match.end():].lstrip()
                break
        else:
            sys.exit(f"cannot read this declaration: {text[:80]}")


main()
