package doctor

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

func TestMountsYieldTheInnermostAndNoPasswords(t *testing.T) {
	const mounts vfsx.Mounts = `1 0 8:1 / / rw,relatime - ext4 /dev/sda1 rw
2 1 8:2 / /none/my\040disk rw shared:1 - xfs /dev/sdb rw
3 2 0:9 / /none/my\040disk rw,noatime - cifs //nas/x rw,soft,password=secret
broken`
	for dir, want := range map[string]string{"/none/my disk/a": "cifs[noatime soft]", "/none/my disk2": "ext4[relatime]"} {
		if m := DescribeMount(mounts, dir); fmt.Sprint(m.Type, m.Options) != want {
			t.Errorf("%+v, want %s", m, want)
		}
	}
}

func TestEachCheckNamesOnlyTheUnusualNode(t *testing.T) {
	type node = status.NodeDiagnosis
	for want, change := range map[string]func(*node){
		"":                          func(n *node) { n.Drives[0].Label, n.Drives[0].WriteRate = "hdd", 1e8 },
		"notice drive-speed a:/d":   func(n *node) { n.Drives[0].WriteRate = 1e8 },
		"notice network-speed a":    func(n *node) { n.Links[0].Rate = 1e8 },
		"notice open-files a":       func(n *node) { n.FileLimit, n.FilesWanted = 1024, 9000 },
		"notice shared-disk a:/d":   func(n *node) { n.Drives = append(n.Drives, n.Drives[0]) },
		"warning memory a":          func(n *node) { n.MemoryBytes, n.BufferBytes = 1, 2 },
		"warning clock a":           func(n *node) { n.Links[0].ClockSeconds = -2 },
		"warning network a":         func(n *node) { n.Links[0].Error = "cut" },
		"warning file-system a:/x":  func(n *node) { n.DataDir = status.Mount{Path: "/x", Type: "overlay", Device: "0:1"} },
		"warning mount-option a:/d": func(n *node) { n.Drives[0].Options = []string{"noatime", "nobarrier"} },
	} {
		var nodes []node
		for _, name := range []string{"a", "b", "c"} {
			m := status.Mount{Path: "/d", Type: "xfs", Device: "8:1"}
			nodes = append(nodes, node{Name: name, DataDir: m, Drives: []status.DriveDiagnosis{{Mount: m, WriteRate: 1e9}}, Links: []status.LinkDiagnosis{{Rate: 1e9}}})
		}
		change(&nodes[0])
		got := ""
		for _, f := range find(nodes) {
			got += f.Severity + " " + f.Check + " " + f.Subject
		}
		if got != want {
			t.Errorf("found %q, want %q", got, want)
		}
	}
}

func TestDrivesAreComparedWithMostOtherDisks(t *testing.T) {
	for _, c := range []struct {
		machines string
		rates    []int64
		want     string
	}{
		{"xyz", []int64{85, 162, 503}, ""},
		{"xyz", []int64{85, 400, 503}, "drive-speed 0:/d"},
		{"xxx", []int64{85, 400, 503}, "shared-disk 0:/d"},
	} {
		var nodes []status.NodeDiagnosis
		for i, rate := range c.rates {
			m := status.Mount{Path: "/d", Type: "xfs", Device: "8:1"}
			nodes = append(nodes, status.NodeDiagnosis{Name: fmt.Sprint(i), Machine: c.machines[i : i+1], DataDir: m, Drives: []status.DriveDiagnosis{{Mount: m, ReadRate: rate << 20}}})
		}
		got := ""
		for _, f := range find(nodes) {
			got += f.Check + " " + f.Subject
		}
		if got != c.want {
			t.Errorf("%s %v: found %q, want %q", c.machines, c.rates, got, c.want)
		}
	}
}

// fill puts a canary into every text of v, unless its field has a name that only describes hardware or a state.
func fill(v reflect.Value, path string) {
	const harmless = " Version StoreID Node Assembly Zone State Addresses Path Label Detected FileSystem Device Model Health Role Leader " +
		"Survives ShardsSurvive Drive Class Scheme Small Severity Kind Silent " +
		"Node.Name Zone.Name Condition.Name Trouble.Name Worker.Name Drive.ID Replica.ID Plan.Target "
	switch v.Kind() {
	case reflect.String:
		if _, field, _ := strings.Cut(path, "."); !strings.Contains(harmless, " "+field+" ") && !strings.Contains(harmless, " "+path+" ") {
			v.SetString("canary " + path)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), path)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), path)
	case reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		fill(key, path)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, reflect.Zero(v.Type().Elem()))
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fill(value, v.Type().Name()+"."+field.Name)
			}
		}
	}
}

func TestNoMessageNameOrSettingReachesABundle(t *testing.T) {
	var b Bundle
	var cfg config.Config
	fill(reflect.ValueOf(&b).Elem(), "")
	fill(reflect.ValueOf(&cfg).Elem(), "")
	b.Diagnosis = status.Diagnosis{Nodes: []status.NodeDiagnosis{{Settings: Settings(&cfg)}}}
	_, err := b.Zip(time.Now())
	testkit.Must(t, err)
	text, err := json.MarshalIndent(b, "", "")
	testkit.Must(t, err)
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, "canary") {
			t.Errorf("want it redacted: %s", line)
		}
	}
	if key := b.Status.Redundancy.Lost[0].Key; key != redacted {
		t.Errorf("a lost object has the key %q, want %s", key, redacted)
	}
}

func TestOverlayIsTracedToItsUpperDirectory(t *testing.T) {
	const mounts vfsx.Mounts = `1 0 0:45 / /none rw - overlay overlay rw,lowerdir=/l,upperdir=/my\040disk/u,workdir=/w`
	if got := upperDir(mounts.Find("/none/cairn")); got != "/my disk/u" {
		t.Errorf("got %q, want the upper directory", got)
	}
}

func TestSubstitutedBootIDIdentifiesOnlyAContainer(t *testing.T) {
	const bootID = "/proc/sys/kernel/random/boot_id"
	for point, want := range map[string]string{"/proc/sys": "1", bootID: "container:1"} {
		m := memfs.New()
		for name, text := range map[string]string{bootID: "1\n", "/proc/self/mountinfo": "1 0 0:5 / " + point + " ro - any none rw"} {
			testkit.Must(t, m.MkdirAll(m.PathDir(name), 0o755))
			testkit.Must(t, vfsx.ReplaceFile(m, name, []byte(text)))
		}
		if got := Machine(m); got != want {
			t.Errorf("with a mount at %s, the machine is %q, want %q", point, got, want)
		}
	}
}

func TestPoolsGetTheAdviceToUseTheirDisks(t *testing.T) {
	for kind, pool := range map[string]bool{"fuse.mergerfs": true, "fuse.shfs": true, "fuse.sshfs": false} {
		var f findings
		if f.checkMount("a", status.Mount{Type: kind}); len(f) != 1 || strings.Contains(f[0].Text, "Use its disks") != pool {
			t.Errorf("%s: got %v, want one finding, which advises using the disks: %v", kind, f, pool)
		}
	}
}
