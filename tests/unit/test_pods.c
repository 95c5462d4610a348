/* test_pods.c - the parts of mesh/features/kubernetes/parent that need no privilege, and what a
 * container means for a process. The kernel's part is in tests/net/test_pods.py. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <ftw.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/file.h>

#include "mesh/node/host/container.h"
#include "mesh/features/kubernetes/parent/cni.h"
#include "mesh/features/kubernetes/parent/scan.h"

#define UID "0f3c9a52-7b1e-4d08-9a6f-5c2d8e41b7aa"
#define UID_ "0f3c9a52_7b1e_4d08_9a6f_5c2d8e41b7aa"
#define HASH "6b1d2c0e9f8a7b6c5d4e3f2a1b0c9d8e"
#define ENTRY "{\"type\":\"gossamer-cni\",\"failOpen\":false}"
#define HEAD "{\"cniVersion\": \"1.0.0\", \"plugins\": ["

static void
assert_slice(struct gs_slice got, const char *wanted)
{
    char text[512];

    (void)snprintf(text, sizeof(text), "%.*s", GS_SLICE_FMT(got));
    assert_string_equal(text, wanted);
}

static void
a_cgroup_names_its_pod(void **state)
{
    static const struct {
        const char *text, *uid;
    } cases[] = {
        /* v1 with cgroupfs, also beside the unified hierarchy */
        { "12:pids:/kubepods/besteffort/pod" UID "/4be1\n11:cpu,cpuacct:/\n0::/\n", UID },
        { "5:rdma:/\n4:memory:/kubepods/pod" UID "/4be1\n", UID },
        /* v1 and v2 with systemd */
        { "1:name=systemd:/kubepods.slice/kubepods-pod" UID_ ".slice/crio-4be1.scope\n", UID },
        { "0::/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod" UID_
          ".slice/cri-containerd-4be1.scope\n",
          UID },
        /* kind; containerd with cgroupfs below kubelet with systemd */
        { "0::/kubelet.slice/kubelet-kubepods.slice/kubelet-kubepods-pod" UID_ ".slice/c\n", UID },
        { "0::/system.slice/containerd.service/kubepods-besteffort-pod" UID_
          ".slice:cri-containerd:4be1\n",
          UID },
        /* v2, seen from a container with a cgroup namespace */
        { "0::/../../kubepods-burstable-pod" UID_ ".slice/cri-containerd-4be1.scope\n", UID },
        { "0::/../../../besteffort/pod" UID "/4be1\n", UID },
        { "0::/kubepods/burstable/pod" HASH "/4be1\n", HASH },            /* a static pod */
        { "0::/kubepods/pod" UID "/4be1/kubepods/pod" HASH "/x\n", UID }, /* a nested cluster */
        { "0::/system.slice/podman.service\n", NULL },
        { "0::/../../user.slice/user-1000.slice/user@1000.service/pod" UID "\n", NULL },
        { "0::/kubepods.slice/kubepods-burstable.slice\n", NULL },
        { "0::/kubepods/pod" UID "0/4be1\n", NULL },
        { "0::/kubepods/pod/.slice/-.slice\n", NULL },
        { "", NULL },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        char uid[POD_UID_TEXT] = "";

        assert_int_equal(scan_read_cgroup(gs_slice_str(cases[i].text), uid), cases[i].uid != NULL);
        assert_string_equal(uid, cases[i].uid ? cases[i].uid : "");
    }
}

static void
a_plan_is_validated(void **state)
{
    static const struct pod_plan refused[] = {
        { .uid = "" },
        { .uid = "../../../../../../../../../../etc/x" },
        { .uid = UID, .mode = POD_CAPTURED + 1 },
        { .uid = UID, .guard = GUARD_AS_IT_IS + 1 },
        { .uid = UID, .probes.count = POD_PORTS_MAX + 1 },
        { .uid = UID, .excluded_inbound.count = POD_PORTS_MAX + 1 },
        { .uid = UID, .excluded_outbound.count = UINT32_MAX },
        { .uid = UID, .subnet_count = POD_SUBNETS_MAX + 1 },
        { .uid = UID, .subnet_count = 1 },
        { .uid = UID, .subnet_count = 1, .subnets = { { { 4 }, 33 } } },
    };
    static const struct pod_plan good = { .uid = UID,
                                          .subnet_count = 1,
                                          .subnets = { { { 6 }, 128 } } };
    struct pod_plan plan;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(refused); i++)
        assert_false(wire_read_plan(gs_slice(&refused[i], sizeof(plan)), &plan));
    assert_false(wire_read_plan(gs_slice(&good, sizeof(plan) - 1), &plan));
    assert_true(wire_read_plan(gs_slice(&good, sizeof(plan)), &plan));
}

static void
the_input_of_the_plugin_is_read(void **state)
{
    static const struct {
        const char *object, *value;
    } cases[] = {
        { "{\"k\":{\"a\":[1,{\"k\":2}]},\"z\":0}", "{\"a\":[1,{\"k\":2}]}" },
        { " {\n\"a\" : \"\\\"k\\\": }\\\\\" ,\r\n\t\"k\" : true }", "true" },
        { "{\"k\":1,\"k\":\"]\"}", "\"]\"" },
        { "{\"a\":{\"k\":1}}", "" },
        { "{\"k\":1", "" },
        { "{\"k\":\"\\", "" },
        { "{\"k\":[}", "" },
        { "[\"k\"]", "" },
        { "{}", "" },
        { "", "" },
    };
    struct gs_slice arguments = GS_SLICE("IgnoreUnknown=1;;K8S_POD_NAME;K8S_POD_NAMESPACE=a=b");

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++)
        assert_slice(cni_member(gs_slice_str(cases[i].object), "k"), cases[i].value);
    assert_slice(cni_argument(arguments, "K8S_POD_NAMESPACE"), "a=b");
    assert_slice(cni_argument(arguments, "K8S_POD_NAME"), "");
    assert_slice(cni_argument(GS_SLICE_NONE, "K8S_POD_UID"), "");
}

static void
assert_edit(const char *list, const char *entry, const char *wanted)
{
    struct gs_buf out;

    gs_buf_init(&out, CNI_BYTES_MAX);
    assert_int_equal(cni_edit_list(gs_slice_str(list), gs_slice_str(entry), &out, NULL) == GS_E_OK,
                     wanted != NULL);
    if (wanted)
        assert_string_equal(gs_buf_cstr(&out), wanted);
    gs_buf_fini(&out);
}

static void
an_edit_changes_only_our_entry(void **state)
{
    static const char *const refused[] = {
        "",
        HEAD "]}",
        HEAD ENTRY "]}",
        HEAD "{\"type\": \"ptp\"}", /* its writer has not finished */
        "{\"cniVersion\": \"1.0.0\", \"type\": \"ptp\"}",
        "{\"cniVersion\": \"0.2.0\", \"plugins\": [{}]}",
        "{\"plugins\": [{}]}",
    };
    const char *list = HEAD "\n {\"type\": \"ptp\", \"mtu\": 1.50e3} ,{}\n ], \"name\": \"]\"}\n";
    const char *ours =
        HEAD "\n {\"type\": \"ptp\", \"mtu\": 1.50e3} ,{},\n    " ENTRY "\n ], \"name\": \"]\"}\n";
    struct gs_buf wrapped;

    (void)state;
    assert_edit(list, ENTRY, ours);
    assert_edit(ours, ENTRY, ours);
    assert_edit(ours, "", list);
    assert_edit(HEAD ENTRY ", {}, " ENTRY ", {}]}", ENTRY, HEAD "{}, {},\n    " ENTRY "]}");
    for (size_t i = 0; i < GS_COUNT(refused); i++)
        assert_edit(refused[i], ENTRY, NULL);
    gs_buf_init(&wrapped, CNI_BYTES_MAX);
    cni_wrap(GS_SLICE("{\"name\":\"n\",\"cniVersion\":\"0.3.1\"}"), &wrapped);
    assert_edit(gs_buf_cstr(&wrapped), "{}",
                "{\"cniVersion\": \"0.3.1\", \"name\": \"n\", \"plugins\": [\n"
                "{\"name\":\"n\",\"cniVersion\":\"0.3.1\"},\n    {}]}\n");
    gs_buf_fini(&wrapped);
}

/* ---- containers ---- */

static int
remove_entry(const char *path, const struct stat *st, int kind, struct FTW *at)
{
    (void)st;
    (void)kind;
    (void)at;
    return remove(path);
}

/* files: pairs of a path and its content. */
static void
make_root(char *root, const char *const *files)
{
    assert_non_null(mkdtemp(root));
    for (; files[0]; files += 2) {
        char path[256], dir[256];
        FILE *f;

        (void)snprintf(path, sizeof(path), "%s%s", root, files[0]);
        memcpy(dir, path, sizeof(dir));
        assert_int_equal(gs_dir_make(dirname(dir), 0700, NULL), GS_E_OK);
        assert_non_null(f = fopen(path, "w"));
        assert_true(fputs(files[1], f) >= 0 && fclose(f) == 0);
    }
}

static void
a_container_has_a_limit_and_a_main_process(void **state)
{
#define OWN "/proc/self/cgroup"
#define V1 "/sys/fs/cgroup/memory"
    static const struct {
        const char *files[7];
        uint64_t bytes;
        bool ends_with_7;
    } cases[] = {
        { { OWN, "0::/\n", "/sys/fs/cgroup/memory.max", "4096\n" }, 4096 },
        { { OWN, "0::/\n", "/sys/fs/cgroup/memory.max", "max\n" }, 0 },
        { { OWN, "0::/kubepods/c\n", "/sys/fs/cgroup/kubepods/c/memory.max", "8192\n" }, 8192 },
        { { OWN, "5:cpu:/c\n4:memory:/c\n0::/c\n", V1 "/memory.limit_in_bytes", "4096\n" }, 4096 },
        { { OWN, "4:memory:/c\n", V1 "/c/memory.limit_in_bytes", "8192\n",
            V1 "/memory.limit_in_bytes", "9223372036854771712\n" },
          8192 },
        { { OWN, "4:memory:/\n", V1 "/memory.limit_in_bytes", "9223372036854771712\n" }, 0 },
        { { "/proc/1/comm", "tini\n", "/proc/1/task/1/children", "7 20 " }, 0, true },
        { { "/proc/1/comm", "docker-init\n", "/proc/1/task/1/children", "6 7 " }, 0, false },
        { { "/proc/1/comm", "systemd\n", "/proc/1/task/1/children", "7 " }, 0, false },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        char root[] = "/tmp/gossamer-container-XXXXXX";

        make_root(root, cases[i].files);
        assert_int_equal(container_memory_bytes(root), cases[i].bytes);
        assert_int_equal(container_ends_with(root, 7), cases[i].ends_with_7);
        assert_true(container_ends_with(root, 1));
        assert_int_equal(nftw(root, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_cgroup_names_its_pod),
        cmocka_unit_test(a_plan_is_validated),
        cmocka_unit_test(the_input_of_the_plugin_is_read),
        cmocka_unit_test(an_edit_changes_only_our_entry),
        cmocka_unit_test(a_container_has_a_limit_and_a_main_process),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
