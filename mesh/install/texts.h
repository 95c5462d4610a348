/* texts.h - declares the files that are compiled into the binary, as C strings. embed.py defines
 * them during the build. */
#pragma once

extern const char install_service[];         /* gossamer.service */
extern const char install_capture_service[]; /* gossamer-capture.service */
extern const char install_watch_service[];   /* gossamer-watch.service */
extern const char install_socket[];          /* gossamer.socket */
extern const char install_sysusers[];        /* gossamer.sysusers */
extern const char install_yaml[];            /* gossamer.yaml */
extern const char install_license[]; /* LICENSE; `./run dist` adds the licenses of libraries */
