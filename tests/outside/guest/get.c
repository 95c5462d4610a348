/* get.c - prints the response to GET http://HOST/. It is linked with musl, for its resolver. */
#include <netdb.h>
#include <stdio.h>
#include <unistd.h>

int
main(int argc, char **argv)
{
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *to;
    char response[4096];
    ssize_t n;
    int fd;

    if (argc != 2 || getaddrinfo(argv[1], "80", &hints, &to) != 0)
        return 1;
    fd = socket(to->ai_family, SOCK_STREAM, 0);
    if (connect(fd, to->ai_addr, to->ai_addrlen) != 0)
        return 1;
    dprintf(fd, "GET / HTTP/1.0\r\nhost: %s\r\n\r\n", argv[1]);
    while ((n = read(fd, response, sizeof(response))) > 0)
        fwrite(response, 1, (size_t)n, stdout);
    return n < 0;
}
