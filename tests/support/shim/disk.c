/*
 * Simulates failing disks, full disks and power cuts. Tests preload this library into replicas.
 *
 * It handles only regular files below QUORATE_SHIM_ROOT with "/data/" in their path. If
 * QUORATE_SHIM_ALL is set, it handles the other files there too.
 *
 * QUORATE_SHIM_FAULTS: a directory of switches. If it has a file `full`, writes that make a file
 * longer fail with ENOSPC. If it has a file `eio`, syncs fail with EIO. The content of the switch
 * file is a text, and only files with this text in their path fail.
 *
 * QUORATE_SHIM_JOURNALS: a directory of journals, one for each data file. Before each write, the
 * journal gets a record with the old and the new bytes. A sync of the data file removes the records
 * of earlier writes. The records that remain after a kill are the writes that a power cut may undo.
 *
 * A record consists of five 64-bit words in the machine's byte order, then the old bytes, then the
 * new bytes. The words are: the offset, the length of the file before the write, the number of old
 * bytes, the number of new bytes, and the length of the file after the write.
 *
 * QUORATE_SHIM_NAMES: a directory of name lists, one for each folder. Each creation, renaming and
 * removal of a file adds a line, and a sync of the folder removes the lines. The lines are
 * `+ name ID`, `> old new ID` and `- name ID`. If a file loses its name, the library keeps the file
 * by a hard link beside the list, and ID is the end of the link's name. Otherwise ID is `-`. New
 * folders count as durable at once.
 *
 * QUORATE_SHIM_SLOW_MS: the duration of each sync of a file in milliseconds.
 *
 * QUORATE_SHIM_KILL_AT: the process is killed before its n-th write, creation, renaming or removal.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

/* Looks up the libc function that a function of this file replaces. */
#define REAL(result, name, ...)                                                    \
    static result (*real)(__VA_ARGS__);                                            \
    if (!real) real = (result (*)(__VA_ARGS__))dlsym(RTLD_NEXT, name)

static ssize_t real_pwrite(int fd, const void *bytes, size_t count, off_t at) {
    REAL(ssize_t, "pwrite64", int, const void *, size_t, off_t);
    return real(fd, bytes, count, at);
}

static ssize_t real_write(int fd, const void *bytes, size_t count) {
    REAL(ssize_t, "write", int, const void *, size_t);
    return real(fd, bytes, count);
}

static int real_truncate(int fd, off_t length) {
    REAL(int, "ftruncate64", int, off_t);
    return real(fd, length);
}

/* Writes the path of `fd` to `path`. Returns whether this library handles the file. */
static int is_watched(int fd, char *path) {
    const char *root = getenv("QUORATE_SHIM_ROOT");
    char link[64];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    path[0] = 0;
    ssize_t length = root ? readlink(link, path, PATH_MAX - 1) : -1;
    if (length <= 0) return 0;
    path[length] = 0;
    struct stat found;
    return strncmp(path, root, strlen(root)) == 0 && (strstr(path, "/data/") || getenv("QUORATE_SHIM_ALL")) &&
           fstat(fd, &found) == 0 && S_ISREG(found.st_mode) && found.st_nlink > 0;
}

/* Whether the switch file `fault` exists and applies to this path. */
static int has_fault(const char *fault, const char *path) {
    const char *faults = getenv("QUORATE_SHIM_FAULTS");
    if (!faults) return 0;
    char name[PATH_MAX], where[256];
    snprintf(name, sizeof name, "%s/%s", faults, fault);
    int fd = open(name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return 0;
    ssize_t length = read(fd, where, sizeof where - 1);
    close(fd);
    if (length <= 0) return 0;
    where[length] = 0;
    return strstr(path, where) != NULL;
}

/* Writes the path of a file's journal to `journal`. Returns whether journals are on. */
static int journal_of(const char *path, char *journal) {
    const char *journals = getenv("QUORATE_SHIM_JOURNALS");
    if (!journals) return 0;
    int begin = snprintf(journal, PATH_MAX, "%s/", journals);
    snprintf(journal + begin, PATH_MAX - begin, "%s", path);
    for (char *at = journal + begin; *at; at++)
        if (*at == '/') *at = '%';
    return 1;
}

static uint64_t length_of(int fd) {
    struct stat found;
    return fstat(fd, &found) == 0 ? (uint64_t)found.st_size : 0;
}

/* Counts a change to the files. The caller holds the lock. */
static void count_change(void) {
    static long count;
    const char *last = getenv("QUORATE_SHIM_KILL_AT");
    if (last && ++count == atol(last)) raise(SIGKILL);
}

/* Records a write or a change of the length in the journal, before it happens. */
static void record_write(int fd, const char *path, uint64_t at, const void *bytes, uint64_t count, uint64_t after) {
    char journal[PATH_MAX];
    count_change();
    if (!journal_of(path, journal)) return;
    uint64_t before = length_of(fd);
    /* Truncation removes all bytes after the new end. */
    uint64_t end = after < before ? before : at + count;
    uint64_t old = at < before ? (end < before ? end : before) - at : 0;
    char *kept = malloc(old + 1);
    if (kept && old > 0 && pread(fd, kept, old, (off_t)at) != (ssize_t)old) abort();
    int to = open(journal, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    uint64_t head[5] = {at, before, old, count, after};
    if (!kept || to < 0 || real_write(to, head, sizeof head) != sizeof head ||
        real_write(to, kept, old) != (ssize_t)old || real_write(to, bytes, count) != (ssize_t)count)
        abort();
    close(to);
    free(kept);
}

static int is_full(const char *path, uint64_t before, uint64_t end) {
    return end > before && has_fault("full", path);
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off_t at) {
    char path[PATH_MAX];
    if (!is_watched(fd, path)) return real_pwrite(fd, bytes, count, at);
    pthread_mutex_lock(&lock);
    uint64_t before = length_of(fd), end = (uint64_t)at + count;
    ssize_t written = -1;
    if (is_full(path, before, end)) {
        errno = ENOSPC;
    } else {
        record_write(fd, path, (uint64_t)at, bytes, count, end > before ? end : before);
        written = real_pwrite(fd, bytes, count, at);
    }
    pthread_mutex_unlock(&lock);
    return written;
}

ssize_t pwrite(int fd, const void *bytes, size_t count, off_t at) {
    return pwrite64(fd, bytes, count, at);
}

ssize_t write(int fd, const void *bytes, size_t count) {
    char path[PATH_MAX];
    if (!is_watched(fd, path)) return real_write(fd, bytes, count);
    pthread_mutex_lock(&lock);
    uint64_t before = length_of(fd);
    off_t place = lseek(fd, 0, SEEK_CUR);
    uint64_t at = fcntl(fd, F_GETFL) & O_APPEND ? before : (uint64_t)(place < 0 ? 0 : place);
    ssize_t written = -1;
    if (is_full(path, before, at + count)) {
        errno = ENOSPC;
    } else {
        record_write(fd, path, at, bytes, count, at + count > before ? at + count : before);
        written = real_write(fd, bytes, count);
    }
    pthread_mutex_unlock(&lock);
    return written;
}

int ftruncate64(int fd, off_t length) {
    char path[PATH_MAX];
    if (!is_watched(fd, path)) return real_truncate(fd, length);
    pthread_mutex_lock(&lock);
    int done = -1;
    if (is_full(path, length_of(fd), (uint64_t)length)) {
        errno = ENOSPC;
    } else {
        record_write(fd, path, (uint64_t)length, "", 0, (uint64_t)length);
        done = real_truncate(fd, length);
    }
    pthread_mutex_unlock(&lock);
    return done;
}

int ftruncate(int fd, off_t length) {
    return ftruncate64(fd, length);
}

/* Writes the path of a folder's name list to `names`. Returns whether the folder has one. */
static int names_of(const char *folder, char *names) {
    const char *root = getenv("QUORATE_SHIM_ROOT"), *kept = getenv("QUORATE_SHIM_NAMES"), *data;
    if (!root || !kept || strncmp(folder, root, strlen(root)) != 0 || !(data = strstr(folder, "/data"))) return 0;
    if (data[5] != 0 && data[5] != '/') return 0;
    int begin = snprintf(names, PATH_MAX, "%s/", kept);
    snprintf(names + begin, PATH_MAX - begin, "%s", folder);
    for (char *at = names + begin; *at; at++)
        if (*at == '/') *at = '%';
    return 1;
}

/* Syncs a folder. Afterwards its names are durable, and removed files cannot come back. */
static int sync_folder(int fd, const char *folder, int (*sync)(int)) {
    char names[PATH_MAX], line[PATH_MAX], kept[PATH_MAX + 32];
    if (!names_of(folder, names)) return sync(fd);
    pthread_mutex_lock(&lock);
    int done = sync(fd);
    FILE *lines = done == 0 ? fopen(names, "r") : NULL;
    if (lines) {
        while (fgets(line, sizeof line, lines)) {
            char *last = strrchr(line, ' ');
            line[strcspn(line, "\n")] = 0;
            snprintf(kept, sizeof kept, "%s.%s", names, last + 1);
            syscall(SYS_unlinkat, AT_FDCWD, kept, 0);
        }
        fclose(lines);
        syscall(SYS_unlinkat, AT_FDCWD, names, 0);
    }
    pthread_mutex_unlock(&lock);
    return done;
}

/* Syncs a file. Only writes from before the sync began become durable. */
static int sync_file(int fd, int (*sync)(int)) {
    char path[PATH_MAX], journal[PATH_MAX];
    if (!is_watched(fd, path)) {
        struct stat found;
        int is_folder = path[0] == '/' && fstat(fd, &found) == 0 && S_ISDIR(found.st_mode);
        return is_folder ? sync_folder(fd, path, sync) : sync(fd);
    }
    if (has_fault("eio", path)) {
        errno = EIO;
        return -1;
    }
    if (!journal_of(path, journal)) return sync(fd);
    const char *slow = getenv("QUORATE_SHIM_SLOW_MS");
    if (slow) usleep((useconds_t)atoi(slow) * 1000);
    struct stat found;
    pthread_mutex_lock(&lock);
    off_t covered = stat(journal, &found) == 0 ? found.st_size : 0;
    pthread_mutex_unlock(&lock);
    int done = sync(fd);
    if (done != 0 || covered == 0) return done;
    pthread_mutex_lock(&lock);
    int from = open(journal, O_RDONLY | O_CLOEXEC);
    off_t rest = from < 0 ? 0 : (off_t)length_of(from) - covered;
    if (rest <= 0) {
        syscall(SYS_unlinkat, AT_FDCWD, journal, 0);
    } else {
        char draft[PATH_MAX + 8];
        snprintf(draft, sizeof draft, "%s.new", journal);
        char *kept = malloc((size_t)rest);
        int to = open(draft, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
        if (!kept || to < 0 || pread(from, kept, (size_t)rest, covered) != rest ||
            real_write(to, kept, (size_t)rest) != rest ||
            syscall(SYS_renameat, AT_FDCWD, draft, AT_FDCWD, journal) != 0)
            abort();
        close(to);
        free(kept);
    }
    if (from >= 0) close(from);
    pthread_mutex_unlock(&lock);
    return done;
}

int fsync(int fd) {
    REAL(int, "fsync", int);
    return sync_file(fd, real);
}

int fdatasync(int fd) {
    REAL(int, "fdatasync", int);
    return sync_file(fd, real);
}

/*
 * Writes the path of the journal of the file at `path` to `journal`. Returns whether this library
 * handles the file and journals are on.
 */
static int journal_at(const char *path, char *journal) {
    const char *root = getenv("QUORATE_SHIM_ROOT"), *name = strrchr(path, '/');
    char directory[PATH_MAX], whole[PATH_MAX];
    if (!root || !name || name == path) return 0;
    snprintf(directory, sizeof directory, "%.*s", (int)(name - path), path);
    if (!realpath(directory, whole) || strncmp(whole, root, strlen(root)) != 0) return 0;
    if (strlen(whole) + strlen(name) >= PATH_MAX) return 0;
    strcat(whole, name);
    return strstr(whole, "/data/") && journal_of(whole, journal);
}

/*
 * Adds a line about the name `path` to the name list, before the operation happens. Keeps a link to
 * the file that loses the name `lost`, if such a file exists.
 */
static void record_name(char operation, const char *path, const char *to, const char *lost) {
    static unsigned count;
    const char *name = strrchr(path, '/');
    char folder[PATH_MAX], whole[PATH_MAX], names[PATH_MAX], kept[PATH_MAX + 64], line[PATH_MAX], id[32] = "-";
    if (!name || name == path) return;
    snprintf(folder, sizeof folder, "%.*s", (int)(name - path), path);
    int is_listed = realpath(folder, whole) && names_of(whole, names);
    if (is_listed || getenv("QUORATE_SHIM_ALL")) count_change();
    if (!is_listed) return;
    if (lost && access(lost, F_OK) == 0) {
        snprintf(id, sizeof id, "%d-%u", (int)getpid(), count++);
        snprintf(kept, sizeof kept, "%s.%s", names, id);
        if (syscall(SYS_linkat, AT_FDCWD, lost, AT_FDCWD, kept, 0) != 0) abort();
    }
    int length = to ? snprintf(line, sizeof line, "%c %s %s %s\n", operation, name + 1, strrchr(to, '/') + 1, id)
                    : snprintf(line, sizeof line, "%c %s %s\n", operation, name + 1, id);
    int lines = open(names, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (lines < 0 || real_write(lines, line, (size_t)length) != length) abort();
    close(lines);
}

int open64(const char *path, int flags, ...) {
    REAL(int, "open64", const char *, int, ...);
    va_list more;
    va_start(more, flags);
    mode_t mode = flags & (O_CREAT | O_TMPFILE) ? va_arg(more, mode_t) : 0;
    va_end(more);
    int creates = (flags & O_CREAT) && getenv("QUORATE_SHIM_NAMES") && access(path, F_OK) != 0;
    if (!creates) return real(path, flags, mode);
    pthread_mutex_lock(&lock);
    record_name('+', path, NULL, NULL);
    int fd = real(path, flags, mode);
    pthread_mutex_unlock(&lock);
    return fd;
}

/* A hard link counts as a creation. Its file must have no unsynced writes, since a journal has one name. */
int linkat(int from_folder, const char *from, int to_folder, const char *to, int flags) {
    REAL(int, "linkat", int, const char *, int, const char *, int);
    if (to_folder != AT_FDCWD || access(to, F_OK) == 0) return real(from_folder, from, to_folder, to, flags);
    pthread_mutex_lock(&lock);
    record_name('+', to, NULL, NULL);
    int done = real(from_folder, from, to_folder, to, flags);
    pthread_mutex_unlock(&lock);
    return done;
}

/* The journal follows the file to its new name. */
int rename(const char *from, const char *to) {
    REAL(int, "rename", const char *, const char *);
    char old[PATH_MAX], new[PATH_MAX];
    pthread_mutex_lock(&lock);
    record_name('>', from, to, to);
    int done = real(from, to);
    if (done == 0 && journal_at(from, old) && journal_at(to, new)) {
        syscall(SYS_unlinkat, AT_FDCWD, new, 0);
        syscall(SYS_renameat, AT_FDCWD, old, AT_FDCWD, new);
    }
    pthread_mutex_unlock(&lock);
    return done;
}

int unlink(const char *path) {
    REAL(int, "unlink", const char *);
    char journal[PATH_MAX];
    pthread_mutex_lock(&lock);
    record_name('-', path, NULL, path);
    int done = real(path);
    if (done == 0 && journal_at(path, journal)) syscall(SYS_unlinkat, AT_FDCWD, journal, 0);
    pthread_mutex_unlock(&lock);
    return done;
}
