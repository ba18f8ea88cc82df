%% One node of Erlang's distribution, which prints its events like lifering-agent.
-module(erlang_agent).
-export([main/1]).

main(Peers) ->
    net_kernel:monitor_nodes(true),
    loop(Peers).

%% Erlang reconnects only when a node is used.
loop(Peers) ->
    receive
        {nodeup, Node} -> print(joined, Node);
        {nodedown, Node} -> print(failed, Node)
    after 2000 ->
        [spawn(net_kernel, connect_node, [Peer]) || Peer <- Peers -- [node() | nodes()], Peer < node()]
    end,
    loop(Peers).

print(Event, Node) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    io:format("{\"event\":\"~s\",\"t\":~.6f,\"member\":{\"name\":\"~s\"}}~n", [Event, os:system_time(microsecond) / 1.0e6, Name]).
