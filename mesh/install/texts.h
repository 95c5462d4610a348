/* texts.h - files that the binary contains. embed.py defines them during the build. */
#pragma once

extern const char install_service[];         /* gossamer.service */
extern const char install_capture_service[]; /* gossamer-capture.service */
extern const char install_socket[];          /* gossamer.socket */
extern const char install_sysusers[];        /* gossamer.sysusers */
extern const char install_yaml[];            /* gossamer.yaml */
extern const char install_license[]; /* LICENSE, to which `./run dist` adds those of libraries */
