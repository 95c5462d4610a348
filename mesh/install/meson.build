# What `meson install` brings for systemd. The Debian package takes these files from there too.
units = ['gossamer.service', 'gossamer.socket', 'gossamer-capture.service', 'gossamer-watch.service']

# The units name /usr/bin/gossamer, so we put in the path that this build installs. systemd looks
# in lib/ even on systems whose libraries are in lib64/.
program = get_option('prefix') / get_option('bindir') / 'gossamer'
foreach unit : units
    configure_file(input: unit, output: unit,
        command: [find_program('sed'), 's|=/usr/bin/gossamer |=@0@ |'.format(program), '@INPUT@'],
        capture: true,
        install_dir: 'lib/systemd/system',
        install_mode: 'rw-r--r--')
endforeach
install_data('gossamer.sysusers', rename: 'gossamer.conf', install_dir: 'lib/sysusers.d')
