package server

import (
	"net/http"
	"os"
	"runtime/debug"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/netutil/conns"
)

// divideMemory divides the memory for the configured drives. The listeners need that before the store is open.
func divideMemory(cfg *config.Config) (core.Memory, error) {
	drives, err := cfg.DriveList()
	if err != nil {
		return core.Memory{}, err
	}
	return core.DivideMemory(cfg, len(drives), os.DirFS("/"))
}

// limitMemory sets the limits of the sockets and of the Go runtime. Without the latter, the heap grows to twice its live
// data, and the kernel kills a process that would have had enough memory.
func (s *Server) limitMemory() {
	if s.memory.Heap > 0 && (s.cfg.MemoryLimit > 0 || os.Getenv("GOMEMLIMIT") == "") {
		debug.SetMemoryLimit(s.memory.Heap)
	}
	if s.memory.Unsent > 0 {
		s.sockets = conns.NewMemory(s.memory.Unsent, s.memory.ReceiveGrowth)
		s.env.Sockets = s.sockets
	}
}

// makeRoom ends connections with their responses while new ones wait at the limit.
func makeRoom(l *conns.Listener, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 && l.Waiting() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}
