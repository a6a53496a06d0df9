// Package smart reads what disks report about their own health (SMART): from Linux's sysfs, and through smartctl if it
// is installed and may read the disk. If a system does not provide a value, it is missing in the result. That is not an
// error. If the verdict of a disk is missing, the result says why. The package also detects whether disks rotate.
package smart

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/server/status"
)

// Reader reads the health of disks.
type Reader struct {
	Sys fs.FS // /sys
	// Smartctl runs smartctl with arguments and returns its output. The exit status of smartctl contains bits for its
	// findings, so an error alone means nothing.
	Smartctl func(ctx context.Context, args ...string) ([]byte, error)
}

const (
	timeout  = 10 * time.Second // of one smartctl: a failing disk may respond late, or never
	disksMax = 64               // below one file system
	depthMax = 8                // of volumes on volumes
)

// Smartctl runs the smartctl that is installed.
func Smartctl(ctx context.Context, args ...string) ([]byte, error) {
	name, err := exec.LookPath("smartctl")
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = time.Second // it may hang in the kernel: then nothing waits for it
	return cmd.Output()
}

// Disks returns the disks below the file system of a device number (st_dev). There are none for file systems without a
// device of their own, such as network ones.
func (r *Reader) Disks(ctx context.Context, dev uint64) (out []status.Disk) {
	for _, name := range r.underlyingDisks(deviceDir(dev), 0) {
		if len(out) == disksMax {
			break
		}
		if !slices.ContainsFunc(out, func(o status.Disk) bool { return o.Device == name }) {
			out = append(out, r.disk(ctx, name))
		}
	}
	return out
}

// deviceDir returns the directory of a device number in sysfs.
func deviceDir(dev uint64) string {
	major, minor := dev>>8&0xfff|dev>>32&^0xfff, dev&0xff|dev>>12&^0xff // as Linux encodes them
	return fmt.Sprintf("dev/block/%d:%d", major, minor)
}

// underlyingDisks returns the names of the disks that a block device consists of: for a partition its disk, for a
// volume the disks of all its members.
func (r *Reader) underlyingDisks(dir string, depth int) (names []string) {
	text := r.readSysfs(dir + "/uevent")
	name := field(text, "DEVNAME=")
	if name == "" || depth > depthMax || strings.ContainsAny(name, "/.") {
		return nil
	}
	if field(text, "DEVTYPE=") == "partition" {
		if name = r.diskOf(name); name == "" {
			return nil
		}
	}
	members, _ := fs.ReadDir(r.Sys, "block/"+name+"/slaves") // plain disks have none
	for _, m := range members {
		names = append(names, r.memberDisks(m.Name(), depth+1)...)
	}
	if len(members) == 0 {
		names = []string{name}
	}
	return names
}

// memberDisks is underlyingDisks for a device name.
func (r *Reader) memberDisks(name string, depth int) []string {
	if dev := r.readSysfs("class/block/" + name + "/dev"); dev != "" {
		return r.underlyingDisks("dev/block/"+dev, depth)
	}
	return nil
}

// diskOf returns the disk or array whose directory contains a partition, or "" if there is none.
func (r *Reader) diskOf(partition string) string {
	disks, _ := fs.ReadDir(r.Sys, "block")
	for _, d := range disks {
		if strings.HasPrefix(partition, d.Name()) && r.readSysfs("block/"+d.Name()+"/"+partition+"/partition") != "" {
			return d.Name()
		}
	}
	return ""
}

// readSysfs reads a small file of sysfs, or returns "" if there is none.
func (r *Reader) readSysfs(name string) string {
	b, err := fs.ReadFile(r.Sys, name)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

func field(text, name string) string {
	for line := range strings.Lines(text) {
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), name); ok {
			return v
		}
	}
	return ""
}

// disk reads one disk, first from sysfs.
func (r *Reader) disk(ctx context.Context, name string) status.Disk {
	dir := "block/" + name + "/device/"
	d := status.Disk{Device: name, Model: r.readSysfs(dir + "model"), Serial: r.readSysfs(dir + "serial")}
	for _, pattern := range []string{"hwmon/hwmon*/temp1_input", "hwmon*/temp1_input"} {
		found, _ := fs.Glob(r.Sys, dir+pattern) // the pattern is valid
		for _, f := range found {
			if n, err := strconv.Atoi(r.readSysfs(f)); err == nil {
				d.Celsius = n / 1000
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := r.Smartctl(ctx, "--json=c", "--all", "--nocheck=standby", "/dev/"+name) // does not wake a sleeping disk
	var s report
	parseErr := json.Unmarshal(out, &s)
	if parseErr == nil {
		s.addTo(&d)
	}
	switch {
	case d.Health != "":
	case errors.Is(err, exec.ErrNotFound):
		d.Unchecked = "smartctl is not installed. Install smartmontools 7 or newer."
	case ctx.Err() != nil:
		d.Unchecked = fmt.Sprintf("smartctl did not finish within %v.", timeout)
	case parseErr != nil:
		d.Unchecked = "smartctl printed no JSON. Install smartmontools 7 or newer."
	case len(s.Smartctl.Messages) > 0:
		d.Unchecked = fmt.Sprintf("smartctl says %.200q.", s.Smartctl.Messages[0].String)
	default:
		d.Unchecked = "The disk does not support SMART."
	}
	return d
}

// report contains the parts of smartctl's output that are used.
type report struct {
	Smartctl struct {
		Messages []struct {
			String string `json:"string"`
		} `json:"messages"`
	} `json:"smartctl"`
	SCSIModel   string              `json:"scsi_model_name"`
	SCSIDefects int64               `json:"scsi_grown_defect_list"`
	SCSIErrors  map[string]struct { // by operation: read, write, verify
		Uncorrected int64 `json:"total_uncorrected_errors"`
	} `json:"scsi_error_counter_log"`
	ModelName    string `json:"model_name"`
	SerialNumber string `json:"serial_number"`
	SmartStatus  *struct {
		Passed bool `json:"passed"`
	} `json:"smart_status"`
	Temperature struct {
		Current int `json:"current"`
	} `json:"temperature"`
	PowerOnTime struct {
		Hours int64 `json:"hours"`
	} `json:"power_on_time"`
	NVMe struct {
		Used   int   `json:"percentage_used"`
		Errors int64 `json:"media_errors"`
	} `json:"nvme_smart_health_information_log"`
	ATA struct {
		Table []struct {
			ID  int `json:"id"`
			Raw struct {
				Value int64 `json:"value"`
			} `json:"raw"`
		} `json:"table"`
	} `json:"ata_smart_attributes"`
}

// Attributes of ATA disks that count bad sectors.
const (
	reallocated   = 5
	pending       = 197
	uncorrectable = 198
)

func (s *report) addTo(d *status.Disk) {
	d.Model, d.Serial = cmp.Or(s.ModelName, s.SCSIModel, d.Model), cmp.Or(s.SerialNumber, d.Serial)
	if s.SmartStatus != nil {
		d.Health = status.DiskFailing
		if s.SmartStatus.Passed {
			d.Health = status.DiskPassed
		}
	}
	if s.Temperature.Current != 0 {
		d.Celsius = s.Temperature.Current
	}
	d.Hours, d.Worn, d.Errors, d.Reallocated = s.PowerOnTime.Hours, s.NVMe.Used, s.NVMe.Errors, s.SCSIDefects
	for _, operation := range s.SCSIErrors {
		d.Errors += operation.Uncorrected
	}
	for _, a := range s.ATA.Table {
		switch a.ID {
		case reallocated:
			d.Reallocated = a.Raw.Value & 0xffff // some disks store other counters in the upper words
		case pending, uncorrectable:
			d.Errors = max(d.Errors, a.Raw.Value)
		}
	}
}
