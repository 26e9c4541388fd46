#include "pooler/process/handover.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include "base/text.h"
#include "os/executable.h"

namespace pgdba::pooler {

Result<Inheritance> receive_inheritance() {
  Inheritance out;
  const char* variable = std::getenv(kHandoverVariable);
  if (variable == nullptr) return out;
  out.channel.reset(static_cast<int>(parse_int(variable).value_or(-1)));
  ::unsetenv(kHandoverVariable);
  ::fcntl(out.channel.get(), F_SETFD, FD_CLOEXEC);
  os::close_inherited_descriptors(out.channel.get());
  for (;;) {
    auto message = os::receive_message(out.channel, kHandoverTimeout);
    if (!message) return std::unexpected(std::move(message.error()).context("could not receive the listening sockets"));
    const std::string kind = message->word(0);
    if (kind == "listener") {
      out.listeners.push_back({message->descriptor.release(), message->word(1), message->word(2) == "1",
                               static_cast<size_t>(parse_int(message->word(3)).value_or(0)), message->word(4) == "1"});
    } else if (kind == "predecessor") {
      out.predecessors.push_back(std::move(message->descriptor));
    } else if (kind == "state") {
      out.addresses = message->word(1);
      out.unix_path = message->word(2);
      out.seed = message->word(3);
      return out;
    }
  }
}

void Predecessors::ask(std::vector<std::string> words, Reply done) {
  // Cancel requests need no login, so they must not fill the channel and displace a command.
  constexpr size_t kMaxPendingCancels = 128;
  const bool cancel = words.front() == "cancel";
  const auto request = std::make_shared<Request>();
  request->done = std::move(done);
  const std::string id = fmt::format("{}.{}", ::getpid(), ++requests_);
  words.insert(words.begin(), id);
  for (Link& link : links_) {
    if (cancel && link.pending.size() >= kMaxPendingCancels) continue;
    if (os::send_message(link.channel, words)) link.pending[id] = request;
  }
}

void Predecessors::read_replies() {
  for (Link& link : links_) {
    auto reply = os::receive_message(link.channel, {});
    for (; reply; reply = os::receive_message(link.channel, {})) {
      const auto entry = link.pending.extract(reply->word(0));
      if (entry && reply->word(1) == "1") entry.mapped()->result = true;
    }
    if (reply.error().code != Errc::timeout) link.channel.reset();
  }
  std::erase_if(links_, [](const Link& link) { return !link.channel; });
}

void Predecessors::release() {
  links_.clear();
}

std::vector<int> Predecessors::descriptors() const {
  std::vector<int> out;
  for (const Link& link : links_) out.push_back(link.channel.get());
  return out;
}

}  // namespace pgdba::pooler
