// Command idle measures what nodes at rest cost: it starts six nodes (cairn dev) of each binary side by side, waits,
// and prints their processor time. Beside them it has two bare programs say hello, to show what five wakings a second
// cost on the machine by themselves.
//
//	go run ./test/bench/idle bin/cairn                   # Linux only
//	go run ./test/bench/idle bin/cairn older/cairn
package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// beat is the pause between two hellos, as between two heartbeats of a cluster.
const beat = 200 * time.Millisecond

func main() {
	settle := flag.Duration("settle", 45*time.Second, "how long the nodes have until they are watched")
	span := flag.Duration("span", 20*time.Second, "how long they are watched")
	port := flag.Int("port", 9100, "of the first node; those of each binary take a hundred")
	role := flag.String("role", "", "answer, or ask: one of the two bare programs")
	flag.Parse()
	var err error
	switch *role {
	case "answer":
		err = answer(flag.Arg(0))
	case "ask":
		err = ask(flag.Arg(0))
	default:
		err = measure(flag.Args(), *port, *settle, *span)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "idle:", err)
		os.Exit(1)
	}
}

// measure runs everything and prints the shares. All that it starts is ended with it.
func measure(binaries []string, port int, settle, span time.Duration) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "cairn-idle-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	type row struct {
		name string
		pids []int
		used time.Duration
	}
	var rows []row
	start := func(name string, args ...string) (int, error) {
		cmd := exec.Command(name, args...)
		if err := cmd.Start(); err != nil {
			return 0, err
		}
		rows = append(rows, row{name: strings.Join(append([]string{name}, args[:min(1, len(args))]...), " "), pids: []int{cmd.Process.Pid}})
		return cmd.Process.Pid, nil
	}
	defer func() {
		for _, r := range rows {
			_ = syscall.Kill(r.pids[0], syscall.SIGTERM)
			var s syscall.WaitStatus
			_, _ = syscall.Wait4(r.pids[0], &s, 0, nil)
		}
	}()
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port+99))
	if _, err := start(self, "-role=answer", address); err != nil {
		return err
	}
	if _, err := start(self, "-role=ask", address); err != nil {
		return err
	}
	for i, binary := range binaries {
		if _, err := start(binary, "dev", "--port", strconv.Itoa(port+i*100), "--data-dir", filepath.Join(dir, strconv.Itoa(i))); err != nil {
			return err
		}
	}
	time.Sleep(settle)
	for i := range rows {
		if i >= 2 {
			rows[i].pids = append(rows[i].pids, children(rows[i].pids[0])...)
		}
		rows[i].used = -busy(rows[i].pids)
	}
	began := time.Now()
	time.Sleep(span)
	took := time.Since(began)
	for i := range rows {
		r := &rows[i]
		r.used += busy(r.pids)
		nodes := max(1, len(r.pids)-1) // dev itself only waits
		fmt.Printf("%.2f %% of a core for each of %d: %s\n", 100*r.used.Seconds()/took.Seconds()/float64(nodes), nodes, r.name)
	}
	return nil
}

// busy is the processor time that processes have used, to the nanosecond.
func busy(pids []int) (sum time.Duration) {
	for _, pid := range pids {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		for _, f := range files {
			text, _ := os.ReadFile(f) // the thread may have ended
			ns, _, _ := strings.Cut(string(text), " ")
			n, _ := strconv.ParseInt(ns, 10, 64)
			sum += time.Duration(n)
		}
	}
	return sum
}

func children(of int) (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, f := range files {
		text, _ := os.ReadFile(f)
		_, rest, _ := strings.Cut(string(text), ") ") // behind the name: state, parent
		if fields := strings.Fields(rest); len(fields) > 1 && fields[1] == strconv.Itoa(of) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(f)))
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids
}

// answer sends back what comes.
func answer(address string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	about := x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, &about, &about, &key.PublicKey, key)
	if err != nil {
		return err
	}
	l, err := tls.Listen("tcp", address, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}}})
	if err != nil {
		return err
	}
	c, err := l.Accept()
	if err != nil {
		return err
	}
	_, err = io.Copy(c, c)
	return err
}

// ask says hello and waits for the answer, beat after beat.
func ask(address string) error {
	var c *tls.Conn
	err := errors.New("nobody listens")
	for try := 0; err != nil && try < 50; try++ {
		time.Sleep(beat / 2)
		c, err = tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true}) // a program of this very file
	}
	for hello := make([]byte, 100); err == nil; time.Sleep(beat) {
		if _, err = c.Write(hello); err == nil {
			_, err = io.ReadFull(c, hello)
		}
	}
	return err
}
