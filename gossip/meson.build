# Membership and versioned records. Depends on base only.
gossip_sources = files(
    'gossip.c',
    'lag.c',
    'merge.c',
    'notice.c',
    'transmit.c',
    'loop/event_copy.c',
    'members/admission.c',
    'members/clone.c',
    'members/forgotten.c',
    'members/lifetime.c',
    'members/member.c',
    'members/members.c',
    'members/probe.c',
    'members/revocation.c',
    'members/round.c',
        'members/self.c',
        'members/shares.c',
    'records/frozen.c',
    'records/hlc.c',
    'records/key_list.c',
    'records/quota.c',
    'records/record.c',
    'records/records.c',
    'records/records_write.c',
    'records/store.c',
    'records/transaction.c',
    'roles/hints.c',
    'roles/invites.c',
    'roles/senders.c',
    'sync/digest.c',
    'sync/floor.c',
    'sync/mesh_id.c',
    'sync/pull.c',
    'sync/readiness.c',
    'sync/rumor.c',
    'sync/seeds.c',
    'sync/streams.c',
    'sync/sync.c',
    'wire/envelope.c',
    'wire/outbox.c',
    'wire/packet.c',
    'wire/peers.c',
    'wire/session.c',
    'wire/wire.c',
    'wire/wire_claim.c',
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
