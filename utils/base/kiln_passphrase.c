/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_passphrase.c -- see kiln_passphrase.h. */
#include "utils/base/kiln_passphrase.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "ftk/cipher.h"
#include "ftk/descriptor.h"

/* These would end or stop the program while the terminal has no echo. */
static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP};
enum { SIGNALS = sizeof(signals) / sizeof(signals[0]) };
static volatile sig_atomic_t caught;

bool
utils_passphrase_can_ask(void)
{
    return isatty(STDIN_FILENO) || isatty(STDERR_FILENO);
}

static void
signal_note(int number)
{
    caught = number;
}

/* A signal takes effect after the echo is back. */
static ftk_status
quiet_read(int terminal, const char *prompt, char *line)
{
    struct sigaction action = {.sa_handler = signal_note}, before[SIGNALS];
    struct termios usual, quiet;
    ftk_status rc;

    if (tcgetattr(terminal, &usual) != 0)
        return FTK_FAIL(FTK_BAD_SECRET, "cannot ask for the passphrase: %s", strerror(errno));
    quiet = usual;
    quiet.c_lflag = (quiet.c_lflag & ~(tcflag_t)ECHO) | ECHONL | ICANON;
    for (size_t i = 0; i < SIGNALS; i++)
        sigaction(signals[i], &action, &before[i]);
    rc = tcsetattr(terminal, TCSAFLUSH, &quiet) == 0
             ? ftk_descriptor_write(terminal, prompt, strlen(prompt))
             : FTK_FAIL(FTK_BAD_SECRET, "cannot turn off the echo: %s", strerror(errno));
    if (rc == FTK_OK && caught != 0)
        rc = FTK_FAIL(FTK_BAD_SECRET, "cannot read the passphrase from the terminal: interrupted");
    if (rc == FTK_OK)
        rc = secret_line_read(terminal, "the terminal", line);
    /* After an error, the rest of the line must not reach the user's shell. */
    (void)tcsetattr(terminal, rc == FTK_OK ? TCSANOW : TCSAFLUSH, &usual);
    for (size_t i = 0; i < SIGNALS; i++)
        sigaction(signals[i], &before[i], NULL);
    if (caught != 0)
        (void)raise(caught);
    caught = 0;
    return rc;
}

ftk_status
utils_passphrase_ask(bool is_new, char passphrase_out[SECRET_BYTES])
{
    int terminal = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY);
    char *again = NULL;
    ftk_status rc;

    if (terminal < 0)
        return FTK_FAIL(FTK_BAD_SECRET,
                        "there is no terminal to ask for the passphrase; give it in a file");
    FTK_TRY(quiet_read(terminal, is_new ? "New passphrase: " : "Passphrase: ", passphrase_out));
    if (!is_new)
        goto out;
    FTK_TRY(ftk_secret_alloc(SECRET_BYTES, (void **)&again));
    FTK_TRY(quiet_read(terminal, "Repeat it: ", again));
    if (strcmp(again, passphrase_out) != 0)
        rc = FTK_FAIL(FTK_BAD_SECRET, "the two passphrases differ");
out:
    ftk_secret_free(again, SECRET_BYTES);
    close(terminal);
    return rc;
}
