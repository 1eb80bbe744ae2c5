# SPDX-License-Identifier: Apache-2.0
"""For test_utils_encryption.sh: passphrases at a terminal, and the shell's history file."""
import os
import signal
import termios

from utils_terminal import Terminal


def answer(terminal, prompt, text):
    shown = terminal.until(prompt)
    assert not termios.tcgetattr(terminal.fd)[3] & termios.ECHO
    os.write(terminal.fd, text + b"\r")
    return shown


def a_new_passphrase_is_asked_for_twice():
    command = ("kiln", "put", "asked", "c", "k", "stored", "--create", "--ask-passphrase")
    terminal = Terminal(*command, prompt=b"")
    answer(terminal, b"New passphrase: ", b"open sesame")
    answer(terminal, b"Repeat it: ", b"open seasame")
    terminal.until(b"differ")
    assert terminal.end("") == 7 and not os.path.exists("asked")
    terminal = Terminal(*command, prompt=b"")
    answer(terminal, b"New passphrase: ", b"open sesame")
    assert b"sesame" not in answer(terminal, b"Repeat it: ", b"open sesame")
    assert terminal.end("") == 0


def the_shell_asks_and_saves_no_history():
    shell = Terminal("kiln", "shell", "copied-out")
    shell.ask("put c remembered 1")
    assert shell.end() == 0
    shell = Terminal("kiln", "shell", "asked", prompt=b"")
    answer(shell, b"Passphrase: ", b"open sesame")
    shell.prompt = b"kiln> "
    assert b"sesame" not in shell.until(shell.prompt)
    shell.ask("get c k", b"stored")
    shell.ask("\x10", b"stored")
    shell.ask("put c confidential 1")
    assert shell.end() == 0
    with open(".kiln_history", "rb") as file:
        history = file.read()
    assert b"remembered" in history and b"confidential" not in history


def an_interrupt_restores_the_echo():
    script = "trap : INT; kiln list asked; echo status $?; read -r line"
    terminal = Terminal("sh", "-c", script, prompt=b"Passphrase: ")
    terminal.wait_asleep()
    os.write(terminal.fd, b"half\x03")
    terminal.until(b"status %d" % (128 + signal.SIGINT))
    assert termios.tcgetattr(terminal.fd)[3] & termios.ECHO
    os.write(terminal.fd, b"\r")
    assert terminal.end("") == 0


a_new_passphrase_is_asked_for_twice()
the_shell_asks_and_saves_no_history()
an_interrupt_restores_the_echo()
