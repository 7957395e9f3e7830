package raft

/*
#include <stdlib.h>
#include <raft/unstable/bindings.h>

// cgo forbids passing Go memory that contains Go pointers, so this wrapper builds the struct from separate arguments.
static int32_t raft_go_done(const raft_work *work, const raft_work_result *results, size_t count, const uint8_t *data,
                            size_t length, const char *failure, const raft_work_result *keys, size_t key_count,
                            bool is_changed, raft_time deadline, raft_error **error) {
    raft_work_answer answer = {sizeof answer, results, count, sizeof *results, data, length, failure, keys, key_count};
    if (is_changed) answer.deadline = &deadline;
    return raft_work_done(work, &answer, error);
}
*/
import "C"

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"unsafe"
)

// snapshotBytes is the buffer size for reading and writing snapshots.
const snapshotBytes = 256 << 10

// worker polls a server for work and executes it. One goroutine is enough, because the library does not hand out more
// work until the current task is done.
type worker struct {
	group    *Group
	machine  StateMachine
	logger   *slog.Logger
	minLevel slog.Level
	items    []C.raft_work_item // reusable buffer for a copy of the current task's items
}

// errExit is reported when a state machine method calls runtime.Goexit, as t.Fatal does.
var errExit = errors.New("a state machine method exited its goroutine")

// run processes work until the server is closed, and then closes the channel.
func (w *worker) run(server *C.raft_server, ended chan<- struct{}) {
	isClosed := false
	defer func() {
		if isClosed {
			close(ended)
		} else {
			go w.run(server, ended) // A state machine method called runtime.Goexit.
		}
	}()

	for {
		var work *C.raft_work
		if status := C.raft_server_poll(server, C.sizeof_raft_work_item, -1, &work, nil); status != C.RAFT_OK {
			isClosed = true
			return
		}
		if work == nil {
			continue
		}

		switch work.kind {
		case C.RAFT_WORK_COMPLETIONS:
			w.group.takeCompletions(work)
		case C.RAFT_WORK_EVENT:
			w.event(work)
		case C.RAFT_WORK_END:
			w.done(work, answer{})
		default:
			w.do(work)
		}
	}
}

// log calls the application's logger. A panic in the logger is discarded because it cannot be logged.
func (w *worker) log(level slog.Level, message string, attributes ...any) {
	defer func() { _ = recover() }()
	w.logger.Log(context.Background(), level, message, attributes...)
}

// answer is the result of a task. It corresponds to raft_work_answer.
type answer struct {
	results []C.raft_work_result
	keys    []C.raft_work_result
	data    []byte
	err     error
	// If isChanged is set, the task modified the state, and deadline is the new deadline.
	isChanged bool
	deadline  C.raft_time
}

func (a *answer) addKey(key string) {
	a.keys = append(a.keys, C.raft_work_result{offset: C.uint64_t(len(a.data)), length: C.uint64_t(len(key))})
	a.data = append(a.data, key...)
}

// addEach calls method for each command in a task and collects the results. It stops at the first error that is not a
// rejection.
func (a *answer) addEach(work *C.raft_work, method func(Command) ([]byte, error)) {
	data := unsafe.Slice((*byte)(work.data), int(work.length))
	a.results = make([]C.raft_work_result, 0, int(work.item_count))
	var command Command
	if work.may_wait != 0 {
		command.woken = &[]string{}
	}

	for _, item := range unsafe.Slice(work.items, int(work.item_count)) {
		if client := data[item.offset-C.uint64_t(item.client_length) : item.offset]; string(client) != command.Client {
			command.Client = string(client)
		}
		// Copy each command separately, so that retaining one does not keep the whole batch alive.
		command.Data = append([]byte{}, data[item.offset:item.offset+item.length]...)
		command.Revision, command.Term = uint64(item.revision), uint64(item.term)
		command.LogTime, command.WallTime = uint64(item.log_time), int64(item.wall_time)
		command.IsTick, command.Version = item.flags&C.RAFT_COMMAND_TICK != 0, uint32(item.version)

		result, err := method(command)
		var rejected *Rejected
		if err != nil && !errors.As(err, &rejected) {
			a.err = err
			return
		}
		a.add(result, rejected)
	}

	if command.woken != nil {
		for _, key := range *command.woken {
			a.addKey(key)
		}
	}
}

func (a *answer) add(result []byte, rejected *Rejected) {
	entry := C.raft_work_result{offset: C.uint64_t(len(a.data))}
	if rejected != nil {
		result, entry.is_rejected, entry.rejection_code = []byte(rejected.Reason), 1, C.int32_t(rejected.RejectionCode)
	}
	entry.length = C.uint64_t(len(result))
	a.data = append(a.data, result...)
	a.results = append(a.results, entry)
}

// completion returns the tag and result of a locally proposed command. The result is a copy, because the state machine
// may modify the slice that it returned.
func (a *answer) completion(position int, item *C.raft_work_item) (uint64, Result) {
	if item.outcome != C.RAFT_OUTCOME_APPLIED {
		return 0, Result{}
	}
	entry := &a.results[position]
	after := entry.offset + entry.length
	result := a.data[entry.offset:after:after]
	if entry.is_rejected != 0 {
		return uint64(item.tag), Result{Err: &Rejected{Reason: string(result), RejectionCode: int32(entry.rejection_code)}}
	}
	return uint64(item.tag), Result{Applied: Applied{result, uint64(item.revision), uint64(item.term)}}
}

// done completes a task, and reports whether the task succeeded and the library accepted its result.
func (w *worker) done(work *C.raft_work, answer answer) bool {
	var message *C.char
	if answer.err != nil {
		message = C.CString(fmt.Sprint(answer.err)) // Unlike calling Error, Sprint does not panic on a typed nil.
		defer C.free(unsafe.Pointer(message))
	}

	var failure *C.raft_error
	status := C.raft_go_done(work, unsafe.SliceData(answer.results), C.size_t(len(answer.results)), pointer(answer.data),
		C.size_t(len(answer.data)), message, unsafe.SliceData(answer.keys), C.size_t(len(answer.keys)),
		C.bool(answer.isChanged), answer.deadline, &failure)
	if status != C.RAFT_OK {
		err := takeError(failure)
		w.log(slog.LevelError, "the state machine returned an invalid result", "error", err)
		w.done(work, errorAnswer(err))
	}
	return status == C.RAFT_OK && answer.err == nil
}

func errorAnswer(err error) answer { return answer{err: err} }

// do executes a state machine task.
func (w *worker) do(work *C.raft_work) {
	// Copy the items, because the task is returned to the library before its proposals are completed.
	items := append(w.items[:0], unsafe.Slice(work.items, int(work.item_count))...)
	w.items = items

	answer := errorAnswer(errExit)
	defer func() {
		// Complete locally proposed commands directly from the task's results.
		if w.done(work, answer) && len(items) > 0 {
			w.group.complete(len(items), func(i int) (uint64, Result) { return answer.completion(i, &items[i]) })
		}
	}()

	w.group.hasTask.Store(true)
	defer w.group.hasTask.Store(false)
	answer = w.invoke(work)
}

// invoke calls the state machine method for a task and converts a panic to an error.
func (w *worker) invoke(work *C.raft_work) (answer answer) {
	defer func() {
		if panicked := recover(); panicked != nil {
			w.log(slog.LevelError, "the state machine panicked", "panic", panicked, "stack", string(debug.Stack()))
			answer.err = fmt.Errorf("panic: %v", panicked)
		}
	}()

	switch work.kind {
	case C.RAFT_WORK_APPLY:
		answer.addEach(work, w.machine.Apply)
	case C.RAFT_WORK_VALIDATE:
		if validator, ok := w.machine.(Validator); ok {
			answer.addEach(work, func(command Command) ([]byte, error) { return nil, validator.Validate(command.Client, command.Data) })
		}
	case C.RAFT_WORK_QUERY:
		if querier, ok := w.machine.(Querier); ok {
			data := C.GoBytes(unsafe.Pointer(work.data), C.int(work.length))
			answer.data, answer.err = querier.Query(Query{
				Data:          data,
				Client:        C.GoString(work.client),
				MayWait:       work.may_wait != 0,
				WaitedThrough: uint64(work.waited_through),
				Revision:      uint64(work.revision),
			})
			if prefix, isWait := answer.err.(Wait); isWait {
				answer.data, answer.err = nil, nil
				answer.addKey(string(prefix))
			}
		} else {
			answer.err = errors.New("the state machine does not implement Query")
		}
	case C.RAFT_WORK_DIGEST:
		if digester, ok := w.machine.(Digester); ok {
			answer.data, answer.err = digester.Digest()
		}
	case C.RAFT_WORK_RESTORE:
		snapshot := bufio.NewReaderSize(reader{work}, snapshotBytes)
		if upgrader, ok := w.machine.(Upgrader); ok {
			answer.err = upgrader.RestoreVersion(snapshot, uint32(work.items.version))
		} else {
			answer.err = w.machine.Restore(snapshot)
		}
	case C.RAFT_WORK_SET_GROUP_VERSION:
		if setter, ok := w.machine.(GroupVersionSetter); ok {
			setter.SetGroupVersion(uint32(work.items.version))
		}
	case C.RAFT_WORK_UPGRADE:
		answer.err = w.machine.(Upgrader).Upgrade(uint32(work.items.version), uint64(work.items.revision))
	case C.RAFT_WORK_SNAPSHOT:
		write := func(io.Writer) error { return errors.New("there is no snapshot to write") }
		defer func() { go writeSnapshot(work.writer, write) }()
		taken, err := w.machine.Snapshot()
		if err != nil {
			return errorAnswer(err)
		}
		write = taken
	}

	if answer.err == nil && (work.kind == C.RAFT_WORK_APPLY || work.kind == C.RAFT_WORK_RESTORE || work.kind == C.RAFT_WORK_UPGRADE) {
		answer.deadline, answer.isChanged = deadlineOf(w.machine), true
	}
	return
}

// reader reads the snapshot to restore.
type reader struct{ work *C.raft_work }

func (r reader) Read(buffer []byte) (int, error) {
	if len(buffer) == 0 {
		return 0, nil
	}
	var count C.size_t
	var failure *C.raft_error
	if C.raft_work_read(r.work, pointer(buffer), C.size_t(len(buffer)), &count, &failure) != C.RAFT_OK {
		return 0, takeError(failure)
	}
	if count == 0 {
		return 0, io.EOF
	}
	return int(count), nil
}

// writer writes a snapshot.
type writer struct{ handle *C.raft_snapshot_writer }

func (w writer) Write(data []byte) (int, error) {
	var failure *C.raft_error
	if C.raft_snapshot_writer_write(w.handle, pointer(data), C.size_t(len(data)), &failure) != C.RAFT_OK {
		return 0, takeError(failure)
	}
	return len(data), nil
}

// writeSnapshot writes a snapshot and always finishes the writer, even after a panic.
func writeSnapshot(handle *C.raft_snapshot_writer, write func(io.Writer) error) {
	err := errExit
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fmt.Errorf("panic: %v", panicked)
		}
		var message *C.char
		if err != nil {
			message = C.CString(fmt.Sprint(err))
			defer C.free(unsafe.Pointer(message))
		}
		C.raft_snapshot_writer_end(handle, message, nil)
	}()

	buffered := bufio.NewWriterSize(writer{handle}, snapshotBytes)
	if err = write(buffered); err == nil {
		err = buffered.Flush()
	}
}

// takeCompletions returns a batch of completions to the library and delivers the results to the waiting requests.
func (g *requests) takeCompletions(work *C.raft_work) {
	data := C.GoBytes(unsafe.Pointer(work.data), C.int(work.length))
	items := append([]C.raft_work_item(nil), unsafe.Slice(work.items, int(work.item_count))...)
	C.raft_work_done(work, nil, nil)
	g.complete(len(items), func(i int) (uint64, Result) { return completion(&items[i], data) })
}

// completion returns the tag and result of a completed request.
func completion(item *C.raft_work_item, data []byte) (uint64, Result) {
	after := item.offset + item.length
	result := data[item.offset:after:after]
	switch item.status {
	case C.RAFT_OK:
		// A membership change has a log index instead of a revision.
		return uint64(item.tag), Result{Applied: Applied{result, uint64(item.revision + item.index), uint64(item.term)}}
	case C.RAFT_ERR_REJECTED:
		return uint64(item.tag), Result{Err: &Rejected{string(result), int32(item.rejection_code), item.outcome == C.RAFT_OUTCOME_NOT_APPLIED}}
	}
	failure := &Error{Status: Status(item.status), Outcome: Outcome(item.outcome), Leader: uint64(item.leader), Message: string(result)}
	return uint64(item.tag), Result{Err: failure}
}

// event logs an event, and passes it to the state machine.
func (w *worker) event(work *C.raft_work) {
	event := newEvent(work.event)
	w.done(work, answer{})

	level := slog.LevelInfo
	switch event.Kind {
	case EventGroupStopped, EventServerStopped, EventDiverged:
		level = slog.LevelError
	case EventRefused, EventWarning:
		level = slog.LevelWarn
	}
	if level >= w.minLevel {
		w.log(level, event.Message, "kind", event.Kind.String())
	}

	defer func() {
		if panicked := recover(); panicked != nil {
			w.log(slog.LevelError, "Event panicked", "panic", panicked, "stack", string(debug.Stack()))
		}
	}()
	if observer, ok := w.machine.(Observer); ok {
		observer.Event(event)
	}
}
