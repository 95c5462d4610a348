# Membership and versioned records. Depends on base only.
gossip_sources = files(
    'session.c',
    'admission.c',
    'clone.c',
    'digest.c',
    'envelope.c',
    'loop/event_copy.c',
    'forgotten.c',
    'frozen.c',
    'gossip.c',
    'hlc.c',
    'member.c',
    'members.c',
    'mesh_id.c',
    'notice.c',
    'outbox.c',
    'probe.c',
    'pull.c',
    'quota.c',
    'record.c',
    'records.c',
    'records_write.c',
    'revocation.c',
    'rumor.c',
    'crypto.c',
    'readiness.c',
    'seeds.c',
    'self.c',
    'store.c',
    'streams.c',
    'sync.c',
    'transaction.c',
    'wire.c',
    'wire_claim.c',
)

# Threads and sockets.
gossip_uv_sources = files(
    'loop/datagrams_uv.c',
    'loop/frames_uv.c',
    'loop/gossip_uv.c',
)

gossip_lib = static_library('gossip', gossip_sources,
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: [base_portable_dep, crypto_dep, msgpack_dep])

# Without base_os: for the simulator.
gossip_portable_dep = declare_dependency(
    link_with: gossip_lib,
    dependencies: base_portable_dep)

gossip_os_lib = static_library('gossip_os', gossip_uv_sources,
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: [gossip_portable_dep, base_dep])

gossip_dep = declare_dependency(
    link_with: gossip_os_lib,
    dependencies: [gossip_portable_dep, base_dep])
