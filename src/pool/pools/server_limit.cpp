#include "pool/pools/server_limit.h"

#include <algorithm>
#include <limits>
#include <utility>

namespace pgdba::pool {

namespace {

constexpr int kUnlimited = std::numeric_limits<int>::max() / 2;
constexpr int kBeforeMeasurement = 20;  // the limit until the first connection has read it
constexpr int kFewestAtOnce = 4;
constexpr int kSlotsBesideClients = 2;  // for auth_query and for a pooler's first client
constexpr int64_t kMeasureAgain = 2'000'000, kReportAgain = 60'000'000;

}  // namespace

int share_of(int slots, const PoolerDemand& demand) {
  std::vector<int> clients = demand.others;
  clients.push_back(demand.own);
  std::ranges::sort(clients);
  const int poolers = static_cast<int>(clients.size());
  int left = poolers, own = 0;
  for (const int each : clients) {
    const int given = std::min(each + kSlotsBesideClients, slots / left--);
    if (each == demand.own && own == 0) own = given;
    slots -= given;
  }
  return std::max(1, own + slots / poolers);
}

// Holds the lock, and then publishes what the workers read without it.
class ServerLimit::Change {
 public:
  explicit Change(ServerLimit& limit) : limit_(limit) { limit_.lock(); }
  Change(const Change&) = delete;
  Change& operator=(const Change&) = delete;
  ~Change() {
    limit_.publish();
    limit_.unlock();
  }

 private:
  ServerLimit& limit_;
};

Slot::~Slot() {
  const ServerLimit::Change change(*limit);
  --limit->taken_;
  if (arriving) --limit->arriving_;
}

SlotRequest::~SlotRequest() {
  const ServerLimit::Change change(*limit);
  limit->queue_.erase(place);
}

// For administrators, agents and rejoining replicas, and for backends that have not exited yet.
int ServerLimit::headroom() const {
  return std::clamp(slots_.value_or(kUnlimited) / 10, 2, 20);
}

int ServerLimit::room() const {
  if (!slots_) return known_ ? kUnlimited : kBeforeMeasurement;
  const int available = *slots_ - foreign_;
  return std::max(1, available - std::min(headroom(), available / 2));
}

int ServerLimit::share() const {
  return slots_ && demand_.others_wait ? share_of(*slots_ - headroom(), demand_) : kUnlimited;
}

int ServerLimit::limit() const {
  return std::min(room(), share());
}

// The headroom has to absorb what connects between two measurements.
bool ServerLimit::may_connect() const {
  return arriving_ < std::max(kFewestAtOnce, headroom());
}

bool ServerLimit::has_slot_for(int servers) const {
  return may_connect() && taken_ < limit() + (servers == SlotRequest::kUrgent ? 1 : 0);
}

void ServerLimit::publish() {
  const SlotRequest* first = queue_.empty() ? nullptr : queue_.begin()->second;
  first_ = first == nullptr ? nullptr : first->pool;
  // Parallel workers and exiting backends briefly count as foreign connections.
  if (slots_ && (taken_ > room() + headroom() / 2 || taken_ > share() + 1))
    claim_ = kExcess;
  else if (slots_ && first != nullptr && may_connect() && !has_slot_for(first->place.servers))
    claim_ = first->place.servers <= 0 ? 1 : first->place.servers + 2;
  else
    claim_ = kNone;
}

std::unique_ptr<Slot> ServerLimit::new_slot() {
  ++taken_;
  ++arriving_;
  return std::make_unique<Slot>(shared_from_this());
}

std::unique_ptr<Slot> ServerLimit::take(SlotRequest& request, int servers, int64_t now) {
  const Change change(*this);
  if (request.place.number == 0) request.since = now;
  if (request.place.number == 0 || request.place.servers != servers) {
    queue_.erase(request.place);
    request.place = {servers, ++last_number_};
    queue_.emplace(request.place, &request);
  }
  if (queue_.begin()->second != &request) return nullptr;
  const bool free = has_slot_for(servers);
  const bool measures = slots_ && foreign_ > 0 && arriving_ == 0 && taken_ < share() &&
                        now - std::max(measured_at_, request.since) > kMeasureAgain;
  if (!free && !measures) return nullptr;
  queue_.erase(std::exchange(request.place, {}));
  std::unique_ptr<Slot> slot = new_slot();
  slot->measures_only = !free;
  if (!free) measured_at_ = now;
  return slot;
}

std::unique_ptr<Slot> ServerLimit::take_spare() {
  const Change change(*this);
  return queue_.empty() && (!known_ || taken_ < limit()) ? new_slot() : nullptr;
}

void ServerLimit::arrived(Slot& slot) {
  const Change change(*this);
  if (std::exchange(slot.arriving, false)) --arriving_;
}

bool ServerLimit::measured(Slot& slot, std::optional<ServerCapacity> capacity, int64_t now) {
  const Change change(*this);
  known_ = true;
  if (!capacity) return !slot.measures_only;
  // Whether an arriving connection is among the backends is not known.
  const int least = std::max(0, capacity->backends - taken_);
  const int most = std::max(0, capacity->backends - taken_ + arriving_);
  foreign_ = slots_ ? std::clamp(foreign_, least, most) : most;
  slots_ = capacity->slots;
  measured_at_ = now;
  return !slot.measures_only || taken_ <= limit();
}

void ServerLimit::set_demand(PoolerDemand demand) {
  const Change change(*this);
  demand_ = std::move(demand);
}

Pool* ServerLimit::next_on(size_t worker) {
  const Change change(*this);
  if (queue_.empty()) return nullptr;
  const SlotRequest& first = *queue_.begin()->second;
  return first.worker == worker && has_slot_for(first.place.servers) ? first.pool : nullptr;
}

std::optional<int> ServerLimit::report_shortage(int64_t now) {
  const Change change(*this);
  if (claim() == kNone || (reported_at_ != 0 && now - reported_at_ < kReportAgain)) return std::nullopt;
  reported_at_ = now;
  return limit();
}

}  // namespace pgdba::pool
