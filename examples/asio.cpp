// A replicated counter that serves TCP clients from a single-threaded Asio event loop. Build it (Debian: libasio-dev),
// then start three processes (`./asio 1`, `./asio 2` and `./asio 3`):
//
//   c++ -std=c++23 -pthread -Iinclude examples/asio.cpp target/release/libraft.a -o asio
//
// Send lines to port 7311, 7312 or 7313, for example with `nc 127.0.0.1 7311`. The server responds to each line with
// the total number of bytes that all clients have sent.

#include <asio.hpp>
#include <raft/raft.hpp>

#include <chrono>
#include <deque>
#include <iostream>

using asio::ip::tcp;

class counter : public raft::state_machine {
    std::uint64_t total = 0;

    raft::bytes apply(const raft::command &command) override {
        total += command.data.size();
        return std::to_string(total);
    }

    raft::snapshot save() const override { return std::to_string(total); }

    void restore(raft::snapshot_reader &reader) override { total = std::stoull(std::string(reader.read_to_end())); }
};

// Integrates the library with the event loop. With the `dispatch` setting at "host", the state machine and all
// callbacks run inside dispatch(), which the loop calls whenever the server's file descriptor is readable.
class dispatcher {
public:
    dispatcher(asio::io_context &loop, raft::server &server) : server_(server), descriptor_(loop, server.descriptor()) {
        wait();
    }

    ~dispatcher() { descriptor_.release(); } // The server owns the descriptor, so Asio must not close it.

private:
    void wait() {
        descriptor_.async_wait(asio::posix::stream_descriptor::wait_read, [this](std::error_code error) {
            if (error) return;
            server_.dispatch();
            wait();
        });
    }

    raft::server &server_;
    asio::posix::stream_descriptor descriptor_;
};

// A client connection. The handler of its pending read, proposal or write keeps it alive.
class client : public std::enable_shared_from_this<client> {
public:
    client(tcp::socket socket, raft::session &session) : socket_(std::move(socket)), session_(session) {}

    void read() {
        const auto propose = [self = shared_from_this()](std::error_code error, std::size_t length) {
            if (!error) self->propose(length);
        };
        // A line that exceeds the buffer limit fails the read, which closes the connection.
        asio::async_read_until(socket_, asio::dynamic_buffer(input_, 65536), '\n', propose);
    }

private:
    void propose(std::size_t length) {
        const std::string line = input_.substr(0, length - 1);
        input_.erase(0, length);

        const auto reply = [self = shared_from_this()](raft::result<raft::answer> answer) {
            self->write(answer ? answer->data : answer.error().what());
        };
        try {
            session_.async_propose(line, reply);
        } catch (const raft::error &failure) { // The proposal was not accepted, for example because of overload.
            reply(failure);
        }
    }

    void write(const std::string &text) {
        output_ = text + "\n";
        const auto read = [self = shared_from_this()](std::error_code error, std::size_t) {
            if (!error) self->read();
        };
        asio::async_write(socket_, asio::buffer(output_), read);
    }

    tcp::socket socket_;
    raft::session &session_;
    std::string input_;
    std::string output_;
};

static void accept(tcp::acceptor &acceptor, raft::session &session) {
    acceptor.async_accept([&](std::error_code error, tcp::socket socket) {
        if (!error) {
            std::make_shared<client>(std::move(socket), session)->read();
            accept(acceptor, session);
            return;
        }

        // The process may be out of file descriptors. Wait before retrying, or the loop would spin.
        auto pause = std::make_shared<asio::steady_timer>(acceptor.get_executor(), std::chrono::milliseconds(100));
        pause->async_wait([&, pause](std::error_code) { accept(acceptor, session); });
    });
}

int main(int argc, char **argv) {
    const std::vector<raft::member> members = {{1, "127.0.0.1:7301"}, {2, "127.0.0.1:7302"}, {3, "127.0.0.1:7303"}};
    const raft::member &self = members.at(argc == 2 ? std::stoul(argv[1]) - 1 : 0);

    // Open the server and start the group. The session applies each command exactly once.
    asio::io_context loop;
    raft::options options{"asio", self.id, "asio-" + std::to_string(self.id), self.address, {{"dispatch", "host"}}};
    auto server = raft::server::open(options);
    auto group = server.bootstrap_group(1, members, std::make_unique<counter>());
    auto session = group.new_session();

    // Serve clients until SIGINT or SIGTERM arrives.
    dispatcher dispatcher(loop, server);
    tcp::acceptor acceptor(loop, {asio::ip::address_v4::loopback(), static_cast<std::uint16_t>(7310 + self.id)});
    accept(acceptor, session);
    asio::signal_set signals(loop, SIGINT, SIGTERM);
    signals.async_wait([&](std::error_code, int) { loop.stop(); });
    loop.run();

    server.close(); // Close explicitly, so that pending proposals complete while the loop still exists.
}
