package smart_test

import (
	"context"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"cairn/server/monitoring/smart"
	"cairn/server/status"
)

// sys returns a machine with a disk whose partition has a file system, and a volume on two other disks.
func sys() fstest.MapFS {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"dev/block/8:1/uevent":                      "MAJOR=8\nMINOR=1\nDEVNAME=sda1\nDEVTYPE=partition\n",
		"block/sda/sda1/partition":                  "1",
		"block/sda/device/model":                    "WDC  WD40 \n",
		"block/sda/device/hwmon/hwmon2/temp1_input": "34000\n",
		"dev/block/253:0/uevent":                    "DEVNAME=dm-0\nDEVTYPE=disk\n",
		"block/dm-0/slaves/sda1/x":                  "",
		"block/dm-0/slaves/nvme0n1/x":               "",
		"class/block/sda1/dev":                      "8:1\n",
		"class/block/nvme0n1/dev":                   "259:0\n",
		"dev/block/259:0/uevent":                    "DEVNAME=nvme0n1\nDEVTYPE=disk\n",
		"block/nvme0n1/device/model":                "Fast",
		"block/nvme0n1/device/serial":               "S1",
		"dev/block/7:0/uevent":                      "DEVNAME=loop0\nDEVTYPE=disk\n",
		"block/loop0/size":                          "1",
		"dev/block/9:9/uevent":                      "DEVNAME=../../etc\nDEVTYPE=disk\n",
		"dev/block/254:0/uevent":                    "DEVNAME=dm-9\nDEVTYPE=disk\n",
		"block/dm-9/slaves/dm-9/x":                  "", // of itself
		"class/block/dm-9/dev":                      "254:0",
		"dev/block/259:5/uevent":                    "DEVNAME=md0p1\nDEVTYPE=partition\n",
		"block/md0/md0p1/partition":                 "1",
		"block/md0/slaves/sda1/x":                   "",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return files
}

func TestDisksReportTheirHealth(t *testing.T) {
	const ata = `{"model_name":"WD Red","smart_status":{"passed":false},"temperature":{"current":41},"power_on_time":{"hours":9000},"ata_smart_attributes":{"table":[{"id":5,"raw":{"value":65544}},{"id":197,"raw":{"value":2}},{"id":9,"raw":{"value":1}}]}}`
	const nvme = `{"smart_status":{"passed":true},"nvme_smart_health_information_log":{"percentage_used":7,"media_errors":1}}`
	installed := func(_ context.Context, args ...string) ([]byte, error) {
		if strings.HasSuffix(args[len(args)-1], "sda") {
			return []byte(ata), &exec.ExitError{} // the exit status contains bits for the findings
		}
		return []byte(nvme), nil
	}
	missing := func(context.Context, ...string) ([]byte, error) { return nil, exec.ErrNotFound }
	denied := func(context.Context, ...string) ([]byte, error) {
		return []byte(`{"smartctl":{"messages":[{"string":"Permission denied"}]}}`), &exec.ExitError{}
	}
	prints := func(out string) func(context.Context, ...string) ([]byte, error) {
		return func(context.Context, ...string) ([]byte, error) { return []byte(out), nil }
	}
	const sas = `{"scsi_model_name":"SAS 12","smart_status":{"passed":false},"scsi_grown_defect_list":1200,"scsi_error_counter_log":{"read":{"total_uncorrected_errors":70},"write":{"total_uncorrected_errors":7}}}`
	const notInstalled = "smartctl is not installed. Install smartmontools 7 or newer."
	unchecked := func(why string) []status.Disk {
		return []status.Disk{{Device: "sda", Model: "WDC  WD40", Celsius: 34, Unchecked: why}}
	}
	failing := status.Disk{Device: "sda", Model: "WD Red", Health: "failing", Celsius: 41, Hours: 9000, Reallocated: 8, Errors: 2}
	for what, c := range map[string]struct {
		dev  uint64
		run  func(context.Context, ...string) ([]byte, error)
		want []status.Disk
	}{
		"a partition":             {8<<8 | 1, installed, []status.Disk{failing}},
		"without smartctl":        {8<<8 | 1, missing, unchecked(notInstalled)},
		"without permission":      {8<<8 | 1, denied, unchecked(`smartctl says "Permission denied".`)},
		"an old smartctl":         {8<<8 | 1, prints("UNRECOGNIZED OPTION: json"), unchecked("smartctl printed no JSON. Install smartmontools 7 or newer.")},
		"a virtual disk":          {8<<8 | 1, prints("{}"), unchecked("The disk does not support SMART.")},
		"a SAS disk":              {8<<8 | 1, prints(sas), []status.Disk{{Device: "sda", Model: "SAS 12", Health: "failing", Celsius: 34, Reallocated: 1200, Errors: 77}}},
		"a partition of an array": {259<<8 | 5, installed, []status.Disk{failing}},
		"a volume on two disks":   {253 << 8, installed, []status.Disk{{Device: "nvme0n1", Model: "Fast", Serial: "S1", Health: "passed", Worn: 7, Errors: 1}, failing}},
		"a file":                  {7 << 8, missing, []status.Disk{{Device: "loop0", Unchecked: notInstalled}}},
		"a network file system":   {47, installed, nil},
		"a strange name":          {9<<8 | 9, installed, nil},
		"a volume on itself":      {254 << 8, installed, nil},
	} {
		r := smart.Reader{Sys: sys(), Smartctl: c.run}
		if got := r.Disks(t.Context(), c.dev); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", what, got, c.want)
		}
	}
}
