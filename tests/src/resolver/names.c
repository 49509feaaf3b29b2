/* Replaces DNS in the program it is preloaded into, so that every name leads to the loopback or nowhere.
 * The tests' servers listen on 127.0.0.1, and nothing listens on 127.0.0.2. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>

typedef int Resolve(const char *, const char *, const struct addrinfo *, struct addrinfo **);

static const struct {
    const char *name, *first, *second;
} NAMES[] = {
    {"127.0.0.1", "127.0.0.1", NULL},
    {"127.0.0.2", "127.0.0.2", NULL},
    {"localhost", "127.0.0.1", NULL},
    {"db.test", "127.0.0.1", NULL},
    {"alias.test", "127.0.0.1", NULL},
    {"dead-first.test", "127.0.0.2", "127.0.0.1"},
    {"dead-last.test", "127.0.0.1", "127.0.0.2"},
};

int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    Resolve *real = (Resolve *)dlsym(RTLD_NEXT, "getaddrinfo");
    for (size_t i = 0; name && i < sizeof NAMES / sizeof *NAMES; i++) {
        if (strcmp(name, NAMES[i].name)) continue;
        int error = real(NAMES[i].first, port, hints, found);
        if (error || !NAMES[i].second) return error;
        struct addrinfo *last = *found;
        while (last->ai_next) last = last->ai_next;
        return real(NAMES[i].second, port, hints, &last->ai_next);
    }
    return EAI_NONAME;
}
