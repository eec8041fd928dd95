// A scripted HTTP/2 client or server. It can do things that real gRPC libraries never do. For
// example, it can reset streams with unusual error codes, send GOAWAY with an arbitrary stream ID,
// withhold WINDOW_UPDATE frames, flood the other side with frames, or stop responding.
//
// The peer has no background thread. Queued frames are sent and incoming frames are read only in
// Step() and RunUntil(), so the test controls what the other side sees and when.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_HTTP2_RAW_PEER_H_
#define SYNOD_TESTS_SUPPORT_HTTP2_RAW_PEER_H_

#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod::test {

using Headers = std::vector<std::pair<std::string, std::string>>;

// Everything received on one stream.
struct RawStream {
  Headers headers;
  Headers trailers;
  std::string data;
  bool has_headers = false;
  bool ended = false;                  // True if END_STREAM was received.
  std::optional<uint32_t> reset_code;  // Set if RST_STREAM was received.
  bool closed = false;

  std::string Header(absl::string_view name) const;   // Empty if the header is missing.
  std::string Trailer(absl::string_view name) const;  // Empty if the trailer is missing.
};

struct RawOptions {
  bool is_server = false;
  // If true, the peer sends WINDOW_UPDATE frames as data arrives. If false, the test must call
  // Consume() to send them.
  bool auto_window_update = true;
  std::vector<nghttp2_settings_entry> settings = {};
  uint8_t source_host_octet = 1;  // A client connects from 127.0.0.<source_host_octet>.
};

class RawPeer {
 public:
  // Connects to 127.0.0.1:port.
  static std::unique_ptr<RawPeer> Connect(uint16_t port, RawOptions options = {});
  // Takes ownership of a connected socket.
  RawPeer(int fd, RawOptions options);
  ~RawPeer();

  // Writes pending output, then waits up to `timeout_ms` for input and reads once.
  void Step(int timeout_ms);

  // Starts a request and returns its stream ID. If `body` is nullopt, the headers end the stream.
  // Otherwise, the body is sent and the stream stays open unless `end` is true.
  int32_t Request(const Headers& headers, std::optional<std::string> body = std::nullopt,
                  bool end = true);
  // Sends response headers. If `end` is true, the headers end the stream.
  void Respond(int32_t id, const Headers& headers, bool end);
  // Sends more body data. The stream must have been opened with a body.
  void Send(int32_t id, absl::string_view bytes, bool end);
  // Sends trailers after the pending body data and ends the stream.
  void SendTrailers(int32_t id, Headers trailers);
  void SendInterimResponse(int32_t id, const Headers& headers);  // Sends a 1xx header section.
  void Reset(int32_t id, uint32_t code);
  void SendGoaway(int32_t last_stream_id, uint32_t code);
  void SendSettings(std::vector<nghttp2_settings_entry> settings);
  void SendPing();
  void Consume(int32_t id, size_t n);  // Returns `n` bytes of flow control credit to the sender.
  // Increases the connection's flow control window by `n` bytes, regardless of how much data was
  // consumed.
  void IncreaseConnectionWindow(size_t n);
  // Writes directly to the socket, bypassing nghttp2.
  void WriteRaw(absl::string_view bytes);
  // Closes the socket. Sends a TCP RST if `abort` is true.
  void Close(bool abort = false);

  RawStream& stream(int32_t id) { return streams_[id]; }
  const std::map<int32_t, RawStream>& streams() const { return streams_; }
  size_t bytes_unsent(int32_t id) { return outgoing_[id].bytes.size() - outgoing_[id].offset; }

  bool closed() const { return closed_; }  // True if either side closed the connection.
  int goaway_count() const { return goaway_count_; }
  uint32_t goaway_code() const { return goaway_code_; }
  int32_t goaway_last_stream_id() const { return goaway_last_stream_id_; }
  const std::string& goaway_debug_data() const { return goaway_debug_data_; }
  int ping_count() const { return ping_count_; }
  int ping_ack_count() const { return ping_ack_count_; }
  bool has_received_settings() const { return settings_received_; }
  bool read_input = true;               // If false, Step() only writes.
  bool ack_pings = true;                // If false, incoming PINGs go unanswered.
  std::set<int32_t> responded_streams;  // Streams that the test has responded to.
  // Returns the bytes received while `parse_frames` was false.
  const std::string& raw_input() const { return raw_input_; }
  bool parse_frames = true;  // If false, input is appended to raw_input() instead.

 private:
  struct OutgoingData {
    std::string bytes;
    bool end = false;
    Headers trailers;
    bool deferred = false;  // nghttp2 is waiting for more body data.
    size_t offset = 0;      // Position of the first unsent byte.
  };
  struct Callbacks;

  int fd_;
  RawOptions options_;
  nghttp2_session* session_ = nullptr;
  std::string output_;
  std::map<int32_t, RawStream> streams_;
  std::map<int32_t, OutgoingData> outgoing_;
  std::string raw_input_;
  bool closed_ = false;
  bool settings_received_ = false;
  int goaway_count_ = 0;
  uint32_t goaway_code_ = 0;
  int32_t goaway_last_stream_id_ = 0;
  std::string goaway_debug_data_;  // From the first GOAWAY frame that had debug data.
  int ping_count_ = 0;
  int ping_ack_count_ = 0;
};

// Calls Step() on all peers until `done()` returns true. Returns false if `timeout` elapses first.
bool RunUntil(const std::vector<RawPeer*>& peers, const std::function<bool()>& done,
              absl::Duration timeout = absl::Seconds(10));

// Waits until the server has processed all events that are already pending. Two PING round trips
// are enough, because each iteration of the server's event loop handles all ready events before it
// writes any output. The server must be single-threaded.
bool SyncWithServer(RawPeer& client);

// A listening socket on a free loopback port.
class RawListener {
 public:
  RawListener();
  ~RawListener();

  uint16_t port() const { return port_; }
  std::string address() const;
  // Waits for a connection. Returns null if `timeout` elapses first.
  std::unique_ptr<RawPeer> Accept(RawOptions options = {},
                                  absl::Duration timeout = absl::Seconds(10));

 private:
  int fd_;
  uint16_t port_;
};

}  // namespace synod::test

#endif  // SYNOD_TESTS_SUPPORT_HTTP2_RAW_PEER_H_
