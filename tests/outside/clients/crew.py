from crewai import Agent, Crew, Task

agent = Agent(role="Greeter", goal="Greet people", backstory="You are polite.")
print(Crew(agents=[agent], tasks=[Task(description="Say hello.", expected_output="A greeting", agent=agent)]).kickoff())
